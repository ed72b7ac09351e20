// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A live connection survives a single failure of the engine. It ends after a second failure, and after a refusal.
func TestRound(t *testing.T) { synctest.Test(t, testRound) }

func testRound(t *testing.T) {
	var bad atomic.Int64
	r := newSimulatedRig(t, Config{Timeout: 50 * time.Millisecond}, func(w http.ResponseWriter, req *http.Request) {
		if bad.Add(-1) >= 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		says(`{"result":true}`)(w, req)
	})
	bad.Store(1)
	if _, err := r.Round().Ask(t.Context(), question()); err != nil || r.asked.Load() != 2 {
		t.Errorf("error %v after %d requests", err, r.asked.Load())
	}
	bad.Store(2)
	began := time.Now()
	_, err := r.Round().Ask(t.Context(), question())
	mustDeny(t, err, "503")
	if took := time.Since(began); took < 50*time.Millisecond || r.asked.Load() != 4 {
		t.Errorf("given up after %v and %d requests", took, r.asked.Load())
	}
	r = newSimulatedRig(t, Config{}, says(`{"result":false}`))
	_, err = r.Round().Ask(t.Context(), question())
	mustDeny(t, err, "does not allow it")
	if n := r.asked.Load(); n != 1 {
		t.Errorf("%d requests after a refusal", n)
	}
	q := question()
	q.Service = "other"
	if _, err := r.Round().Ask(t.Context(), q); err != nil || r.asked.Load() != 1 {
		t.Errorf("a service without an engine: %v", err)
	}
}

// A Round uses no answers from before its start, neither cached ones nor those of requests in progress. Its own answers count
// for later identical requests, also for those of new connections.
func TestRoundIgnoresOldAnswers(t *testing.T) { synctest.Test(t, testRoundIgnoresOldAnswers) }

func testRoundIgnoresOldAnswers(t *testing.T) {
	var body atomic.Value
	body.Store(`{"decision_id":"old","result":true}`)
	r := newSimulatedRig(t, Config{Timeout: 500 * time.Millisecond, Cache: time.Hour}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body.Load().(string)) })
	mustAsk(t, r, question(), 1)
	r.clock.pass(1)
	body.Store(`{"decision_id":"new","result":true}`)
	round := r.Round()
	for range 2 {
		if decision, err := round.Ask(t.Context(), question()); decision != "new" || err != nil || r.asked.Load() != 2 {
			t.Errorf("decision %q, error %v, after %d requests", decision, err, r.asked.Load())
		}
	}
	mustAsk(t, r, question(), 2)
	r.clock.pass(1)
	body.Store(`{}`) // no decision
	_, err := r.Round().Ask(t.Context(), question())
	mustDeny(t, err, "undefined")
	if _, err := r.Ask(question()); err == nil {
		t.Error("an answer from before the change allows a new connection")
	}
}

func TestRoundIgnoresRequestsInProgress(t *testing.T) {
	r, release := held(t, Config{})
	var asking sync.WaitGroup
	asking.Go(func() {
		if _, err := r.Ask(question()); err != nil {
			t.Error(err)
		}
	})
	r.waitAsked(t, 1)
	asking.Go(func() {
		if _, err := r.Round().Ask(t.Context(), question()); err != nil {
			t.Error(err)
		}
	})
	r.waitAsked(t, 2)
	release()
	asking.Wait()
}

// If the engine fails, all live connections lose their permission soon, however many there are.
func TestRoundWithABrokenEngine(t *testing.T) {
	const many, at = 2000, 32
	for name, serve := range map[string]http.HandlerFunc{
		"silent":    func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body); <-r.Context().Done() },
		"hangs up":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"broken":    func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
		"no policy": says(`{}`),
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{Timeout: 100 * time.Millisecond}, serve)
			round, turn := r.Round(), make(chan struct{}, at)
			var asking sync.WaitGroup
			for i := range many {
				turn <- struct{}{}
				asking.Go(func() {
					defer func() { <-turn }()
					q := question()
					q.Session.ID[0], q.Session.ID[1] = byte(i), byte(i>>8)
					if _, err := round.Ask(t.Context(), q); err == nil {
						t.Error("let through")
					}
				})
			}
			asking.Wait()
			if n := r.asked.Load(); n > many+at { // only the first ones may wait and ask again
				t.Errorf("%d requests for %d connections", n, many)
			}
		})
	}
}

// The engine has no decision for some connections. It is still asked about each of the others.
func TestRoundWithAnEngineThatRecovers(t *testing.T) {
	synctest.Test(t, testRoundWithAnEngineThatRecovers)
}

func testRoundWithAnEngineThatRecovers(t *testing.T) {
	var n atomic.Int64
	r := newSimulatedRig(t, Config{Timeout: 20 * time.Millisecond}, func(w http.ResponseWriter, req *http.Request) {
		says(map[bool]string{true: `{}`, false: `{"result":true}`}[n.Add(1) <= 10])(w, req)
	})
	round := r.Round()
	for range 5 { // undefined, twice each
		if _, err := round.Ask(t.Context(), question()); err == nil {
			t.Error("let through")
		}
	}
	for r.asked.Load() < 10 {
		_, _ = round.Ask(t.Context(), question()) // later ones are asked about once
	}
	if _, err := round.Ask(t.Context(), question()); err != nil {
		t.Errorf("the engine answers now: %v", err)
	}
}

func TestRoundEndsWithItsContext(t *testing.T) {
	r := newRig(t, Config{Timeout: 9 * time.Second}, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	ctx, stop := context.WithCancel(t.Context())
	stop()
	began := time.Now()
	for range 30 { // a choice by chance between the turn and the context would pass a single try
		_, err := r.Round().Ask(ctx, question())
		mustDeny(t, err, "500")
	}
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("it took %v", took)
	}
}

func TestWaitForATurnEndsWithTheContext(t *testing.T) {
	r := newRig(t, Config{}, says(`{"result":true}`))
	round := r.Round()
	for range maxReviewing {
		round.engine(question().Service).takeTurn(t.Context())
	}

	ctx, stop := context.WithCancel(t.Context())
	stop()
	result := round.Decide(ctx, question())
	if result.Outcome != OutcomeBusy || r.asked.Load() != 0 {
		t.Errorf("the result is %+v after %d requests, want %q and no request", result, r.asked.Load(), OutcomeBusy)
	}
}
