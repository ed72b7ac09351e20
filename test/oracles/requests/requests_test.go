// SPDX-License-Identifier: Apache-2.0

// Package requests is an oracle for web applications. It plays seeded scripts for both ends of a request: directly, and
// through Curfew with HTTP/1.1 and HTTP/2. What arrives directly must arrive through Curfew, and a loss must never look
// like a normal end.
//
//	go test ./test/oracles/requests -seed 77 -scripts 1      # repeats a failure
//	go test ./test/oracles/requests -seed 1000 -duration 5m
package requests

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var (
	scripts  = flag.Uint64("scripts", 600, "how many to play, without -duration")
	patience = flag.Duration("patience", harness.Timeout, "after this time, a request hangs")
)

const (
	atOnce      = 12
	maxFailures = 40
	direct      = "direct"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is an application, and an agent in front of it.
type site struct {
	app     *application
	gateway string
	ways    map[string]*tls.Config // by protocol
}

func TestRequestsArriveAsWithoutCurfew(t *testing.T) {
	app := startApplication(t)
	agent := harness.Start(t, harness.Config{Extra: harness.SlowHandshakes,
		Services: fmt.Sprintf("  - {name: app, protocol: http, host: %s, upstream: %q, allow: 'true'}\n", host, app.addr)})
	compare(t, app, agent, *scripts)
}

func TestRequestsArriveThroughAConnector(t *testing.T) {
	app := startApplication(t)
	name, domain, _ := strings.Cut(host, ".")
	agent := harness.Start(t, harness.Config{Extra: harness.SlowHandshakes + harness.OwnCluster(t), Services: fmt.Sprintf(
		"  - {name: web, protocol: http, host: '{connector}.%s', connectors: {}, upstream: %q, allow: 'true'}\n",
		domain, app.addr)})
	(&harness.Connector{Token: agent.ConnectorToken(t, name), Allow: []string{app.addr}}).Start(t)
	agent.WaitConnector(t, name)
	compare(t, app, agent, 1+*scripts/3)
}

// compare plays scripts directly and through an agent.
func compare(t *testing.T, app *application, agent *harness.Agent, scripts uint64) {
	_, keys := agent.CreateSession(t, "alice", harness.Duration()+time.Hour)
	at := site{app, agent.Gateway, map[string]*tls.Config{}}
	for _, way := range []string{"http/1.1", "h2"} {
		at.ways[way] = keys.TLS(t, host, way)
	}
	var players errgroup.Group
	var failures atomic.Int32
	players.SetLimit(atOnce)
	n, start := uint64(0), time.Now()
	more := func() bool {
		if harness.Duration() == 0 {
			return n < scripts
		}
		return n == 0 || time.Since(start) < harness.Duration()
	}

	for ; failures.Load() < maxFailures && more(); n++ {
		s := newScript(harness.Seed() + n)
		players.Go(func() error {
			want := at.play(s, direct)
			for way := range at.ways {
				got := at.play(s, way)
				if fault := judge(s, want, got); fault != "" {
					failures.Add(1)
					t.Errorf("%s: %s\nscript %+v\ndirect %+v\ncurfew %+v", way, fault, s, want, got)
				}
			}
			return nil
		})
	}
	_ = players.Wait() // none fails
	t.Logf("%d scripts", n)
}

// result is what both ends have got.
type result struct {
	request  arrival
	response answer
	err      error
}

func (at site) dial(way string) (net.Conn, error) {
	if way == direct {
		return net.Dial("tcp", at.app.addr)
	}
	return tls.DialWithDialer(&net.Dialer{Timeout: *patience}, "tcp", at.gateway, at.ways[way])
}

func (at site) play(s script, way string) (r result) {
	if way == "http/1.1" && s.expect && s.status/100 == 2 {
		s.pauses = false // net/http writes no header while such a body is read: see "HTTP" in docs/reference/protocols.md
	}
	p := &play{s, fmt.Sprint("/", way, "/", s.seed), make(chan struct{}), make(chan arrival, 1)}
	at.app.plays.Store(p.path, p)
	defer at.app.plays.Delete(p.path)
	conn, err := at.dial(way)
	if err != nil {
		return result{err: err}
	}
	c, hang := newClient(p), time.AfterFunc(*patience, func() { conn.Close() })
	defer c.sending.Wait()
	defer conn.Close()
	if way == "h2" {
		c.http2(conn)
	} else {
		c.http1(conn)
	}
	c.onAnswered()
	r.response = c.answer
	select {
	case <-p.began:
		r.request = <-p.arrived
	default:
	}
	if !hang.Stop() {
		r.err = errors.New("the request hangs")
	}
	return r
}

// judge returns what is wrong with a result, or "". Its exceptions are those of docs/reference/protocols.md.
func judge(s script, want, got result) string {
	if err := errors.Join(want.err, got.err); err != nil {
		return err.Error()
	}
	success := s.status/100 == 2
	switch {
	case got.request.damaged, got.request.complete && got.request != want.request:
		return "a damaged request looks complete"
	case want.response.status == 0 && got.response.status != 0 && got.response.status < http.StatusInternalServerError:
		return "a failure looks like an answer"
	case want.response.status == 0:
		return ""
	case got.request != want.request && (success || s.timing == afterBody): // a refusal ends the upload
		return "the request is lost"
	}
	if success && s.timing == andCloses { // directly, the client learns of the loss from a failed write
		if s.request.size == hugeSize && !s.expect && got.response.complete && got.response.status == s.status {
			return "a lost upload looks like a success"
		}
		if s.request.size > 0 && !got.response.complete {
			want.response.complete, want.response.trailer = false, ""
			if s.status == http.StatusNoContent { // its header would complete it
				want.response = answer{hints: want.response.hints}
			}
		}
	}
	switch {
	case got.response.complete && !want.response.complete:
		return "a cut answer looks complete"
	case got.response != want.response:
		return "the answer differs"
	}
	return ""
}
