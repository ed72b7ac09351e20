// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	pollEvents       = 64               // requested at once
	pollTimeout      = 90 * time.Second // transmitters wait with their answer until there is an event
	pollQuiet        = 5 * time.Second  // between two polls without new events, if the transmitter answers at once
	pollFirstRetry   = time.Second      // after a failure; doubles
	pollMaxRetry     = time.Minute
	pollMaxWait      = 5 * time.Minute // for which the header Retry-After is obeyed
	pollFinalTimeout = 2 * time.Second // for the last acknowledgements
)

// poller fetches the events of one transmitter: RFC 8936. Only one goroutine may use it.
type poller struct {
	*receiver
	client     *http.Client  // with pollTimeout
	firstRetry time.Duration // pollFirstRetry, but in tests

	events  int // to request; fewer after an answer that was too big
	backoff time.Duration
	// The acknowledgements and errors for delivered events. They are kept until an answer shows that the transmitter
	// got them.
	acks []string
	errs map[string]refusalJSON
}

func newPoller(r *receiver) *poller {
	client := *r.client
	client.Timeout = pollTimeout
	return &poller{receiver: r, client: &client, firstRetry: pollFirstRetry, events: pollEvents}
}

// run polls until ctx is done. Then it acknowledges the last events, so that they are not delivered again.
func (p *poller) run(ctx context.Context) {
	for ctx.Err() == nil {
		delay, err := p.poll(ctx)
		if ctx.Err() != nil {
			break
		}
		if err == nil {
			p.backoff = 0
		} else {
			p.backoff = min(max(2*p.backoff, p.firstRetry), pollMaxRetry)
			delay = max(delay, p.backoff)
			p.counts.Inc(PollFailed)
			p.log.Warn("security events not polled", "error", err, "retry_in", delay)
		}
		wait.For(ctx, delay-rand.N(delay/4+1))
	}
	if len(p.acks)+len(p.errs) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pollFinalTimeout)
		defer cancel()
		_, _, _ = p.exchange(ctx, pollRequest{MaxEvents: new(int), ReturnImmediately: true, Ack: p.acks, SetErrs: p.errs}) // after an error, the events are delivered again
	}
}

// poll fetches events once, and handles them. It returns how long to wait until the next poll.
func (p *poller) poll(ctx context.Context) (wait time.Duration, err error) {
	began := time.Now()
	request := pollRequest{MaxEvents: &p.events, Ack: p.acks, SetErrs: p.errs}
	sets, more, err := p.exchange(ctx, request)
	if err != nil {
		return p.waitAfter(err), err
	}
	p.acks, p.errs = nil, nil
	hasNew, failed := more, false
	for _, s := range sets {
		if ctx.Err() != nil {
			return 0, nil // the rest is delivered again
		}
		hasNew = hasNew || !request.answers(s.jti)
		failed = !p.handle(ctx, s) || failed
	}
	if !hasNew || failed { // otherwise a transmitter that ignores acknowledgements would be polled without a pause
		wait = max(0, p.quiet-time.Since(began))
	}
	return wait, nil
}

// handle handles one event, and notes the answer for the next request. It returns false if the event has to be delivered again:
// then there is no answer.
func (p *poller) handle(ctx context.Context, s delivered) bool {
	err := p.takeNamed(ctx, s)
	var refused *refusal
	switch {
	case err == nil:
		p.acks = append(p.acks, s.jti)
	case errors.As(err, &refused):
		if p.errs == nil {
			p.errs = map[string]refusalJSON{}
		}
		p.errs[s.jti] = refused.json()
	default:
		return false
	}
	return true
}

// takeNamed is take for an event with the name that the transmitter delivered it under. The name must be the claim jti.
func (p *poller) takeNamed(ctx context.Context, s delivered) error {
	c, err := jose.Unverified(s.token)
	if err == nil {
		if jti, _ := c.Text("jti"); jti != s.jti {
			err = errors.New("the event's jti claim doesn't match the name it was delivered under")
		}
	}
	if err != nil {
		return p.failed(p.log.With("delivery", "poll", "jti", jose.Printable(s.jti)), &refusal{codeRequest, err})
	}
	return p.take(ctx, s.token, "poll")
}

// pollRequest is the body of a request: RFC 8936, section 2.2.
type pollRequest struct {
	MaxEvents         *int                   `json:"maxEvents,omitempty"`
	ReturnImmediately bool                   `json:"returnImmediately"`
	Ack               []string               `json:"ack,omitempty"`
	SetErrs           map[string]refusalJSON `json:"setErrs,omitempty"`
}

// answers reports whether the request acknowledges or refuses an event.
func (q *pollRequest) answers(jti string) bool {
	_, refused := q.SetErrs[jti]
	return refused || slices.Contains(q.Ack, jti)
}

// delivered is an event in the transmitter's answer.
type delivered struct{ jti, token string }

// exchange sends a request, and returns the events in the answer.
func (p *poller) exchange(ctx context.Context, q pollRequest) (sets []delivered, more bool, err error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, false, err
	}
	answer, err := p.send(ctx, p.client, http.MethodPost, p.cfg.PollURL, body, http.StatusOK)
	if err != nil {
		return nil, false, err
	}
	if sets, more, err = parseSets(answer); err != nil {
		return nil, false, fmt.Errorf("response: %w", err)
	}
	return sets, more, nil
}

// parseSets reads the transmitter's answer: RFC 8936, section 2.3. It returns no events if any part is malformed.
func parseSets(answer []byte) (sets []delivered, more bool, err error) {
	c, err := jose.ParseClaims(answer)
	if err != nil {
		return nil, false, err
	}
	if raw, has := c["moreAvailable"]; has && json.Unmarshal(raw, &more) != nil {
		return nil, false, errors.New("moreAvailable must be true or false")
	}
	var byName map[string]*string
	if raw, has := c["sets"]; !has || json.Unmarshal(raw, &byName) != nil || byName == nil {
		return nil, false, errors.New("sets must be an object with string values")
	}
	for jti, token := range byName {
		if token == nil {
			return nil, false, errors.New("sets must be an object with string values")
		}
		sets = append(sets, delivered{jti, *token})
	}
	slices.SortFunc(sets, func(a, b delivered) int { return strings.Compare(a.jti, b.jti) }) // JSON objects have no order
	return sets, more, nil
}

// waitAfter returns how long the transmitter asks to be left alone after an error. After an answer that was too big, the next
// request is for fewer events.
func (p *poller) waitAfter(err error) time.Duration {
	if answered, ok := errors.AsType[*statusError](err); ok {
		return min(answered.retryAfter, pollMaxWait)
	}
	if errors.Is(err, jose.ErrTooBig) {
		p.events = max(1, p.events/4)
	}
	return 0
}
