// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// actTimeout limits how long it may take to end the sessions of one message.
const actTimeout = 30 * time.Second

// errNotDone means that some sessions could not be ended.
var errNotDone = errors.New("could not be applied to all sessions")

// receiver handles the events of one transmitter, by push and by poll. It is safe for concurrent use.
type receiver struct {
	cfg      Transmitter
	tokens   bearer.Secrets
	client   *http.Client
	access   *accessTokens
	metadata atomic.Pointer[Metadata] // nil until it has been read
	reader   *setReader
	subjects subjects
	seen     *replayCache
	checks   *verifications
	sessions Sessions
	log      *slog.Logger
	counts   *counter.Set
	quiet    time.Duration // pollQuiet, but in tests
}

func newReceiver(cfg Transmitter, c *Config) (*receiver, error) {
	client, err := jose.NewHTTPClient(cfg.CA)
	if err != nil {
		return nil, err
	}
	if cfg.Algorithms, err = jose.Algorithms(cfg.Algorithms); err != nil {
		return nil, err
	}
	if len(cfg.Issuers) == 0 {
		cfg.Issuers = []string{cfg.Issuer}
	}
	r := &receiver{cfg: cfg, tokens: bearer.NewSecrets(cfg.Tokens), client: client, subjects: subjectsOf(&cfg), sessions: c.Sessions,
		seen: newReplayCache(cfg.MaxAge+2*jose.Leeway, c.Now), checks: newVerifications(&cfg), log: c.Log.With("transmitter", cfg.Name), counts: c.Counts, quiet: pollQuiet}
	r.access = newAccessTokens(cfg.Access, r.client)
	r.reader = newSetReader(&cfg, keysOf(&cfg, r.locateKeys, r.client, c.Now), c.Now)
	return r, nil
}

// take verifies a SET and carries it out. It returns nil if that is done, or was done before: the SET may then be acknowledged. A
// *refusal is final. After any other error the SET has to be delivered again.
func (r *receiver) take(ctx context.Context, token, how string) error {
	log := r.log.With("delivery", how, "issuer", r.cfg.Issuer)
	s, err := r.reader.read(ctx, token)
	if err != nil {
		if c, malformed := jose.Unverified(token); malformed == nil {
			jti, _ := c.Text("jti")
			log = log.With("jti", jose.Printable(jti)) // for the log only
		}
		return r.failed(log, err)
	}
	log = log.With("jti", s.jti, "event", s.names())
	again, err := r.seen.once(ctx, s.jti, s.digest, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout) // also if the sender hangs up
		defer cancel()
		return r.act(ctx, log, s)
	})
	switch {
	case errors.Is(err, errReused):
		return r.failed(log, &refusal{codeRequest, err})
	case again && err == nil:
		r.counts.Inc(EventRepeated)
		log.Info("security event", "outcome", EventRepeated)
		return nil
	case errors.Is(err, errFull):
		return r.failed(log, err)
	}
	return err // act has logged it
}

// failed logs and counts a SET that was not carried out, and returns err.
func (r *receiver) failed(log *slog.Logger, err error) error {
	var refused *refusal
	outcome := EventFailed
	switch {
	case errors.As(err, &refused):
		outcome = EventRefused
		log = log.With("code", refused.code)
	case errors.Is(err, errFull):
		outcome = EventFull
	case errors.Is(err, jose.ErrNoKeys):
		outcome = EventUnavailable
	}
	r.counts.Inc(outcome)
	log.Warn("security event", "outcome", outcome, "reason", jose.Printable(err.Error()))
	return err
}

// act carries out a SET that is new.
func (r *receiver) act(ctx context.Context, log *slog.Logger, s *set) error {
	verification, update := s.events[typeVerification], s.events[typeStreamUpdated]
	switch {
	case verification == nil && update == nil:
		return r.actOnSubject(ctx, log, s)
	case len(s.events) > 1: // otherwise the event about a user would be lost
		return r.failed(log, refuse(codeRequest, "the event is about both a stream and a user"))
	case update != nil:
		return r.streamUpdated(log, s, update)
	}
	if err := r.checks.arrive(s.subject, verification); err != nil {
		return r.failed(log, err)
	}
	r.done(log, EventVerification)
	return nil
}

func (r *receiver) actOnSubject(ctx context.Context, log *slog.Logger, s *set) error {
	v, err := s.effect(&r.cfg, r.subjects, r.criticalMembers())
	var none *unmatched
	switch {
	case errors.As(err, &none):
		r.counts.Inc(none.outcome)
		log.Warn("security event", "outcome", none.outcome, "reason", none.reason)
		return nil
	case err != nil:
		return r.failed(log, err)
	case v.order == noEffect:
		r.done(log, EventIgnored)
		return nil
	}
	n, err := v.apply(ctx, r.sessions, v.sessionEnd(&r.cfg, r.reader.now()), s.issued)
	if err != nil {
		return r.failed(log.With("sessions", n), fmt.Errorf("%w: %w", errNotDone, err))
	}
	outcome := EventEnded
	if v.order == reconsider {
		outcome = EventReconsidered
	}
	r.done(log.With("sessions", n, "subject", describe(v.targets)), outcome)
	return nil
}

func (r *receiver) done(log *slog.Logger, outcome string) {
	r.counts.Inc(outcome)
	log.Info("security event", "outcome", outcome)
}

// streamUpdated logs that the transmitter has changed the status of its stream (SSF 1.0, section 8.1.5).
func (r *receiver) streamUpdated(log *slog.Logger, s *set, payload jose.Claims) error {
	stream, err1 := streamOf(s.subject)
	status, err2 := payload.Text("status")
	why, err3 := payload.Text("reason")
	if err := errors.Join(err1, err2, err3); err != nil {
		return r.failed(log, &refusal{codeRequest, err})
	}
	r.counts.Inc(EventStreamUpdated)
	level := slog.LevelWarn // no events come any more
	if status == statusEnabled {
		level = slog.LevelInfo
	}
	log.Log(context.Background(), level, "security event", "outcome", EventStreamUpdated, "stream", stream,
		"status", jose.Printable(status), "reason", jose.Printable(why))
	return nil
}

// maxNamed limits the users that a line of the log names.
const maxNamed = 5

// describe names users for the log. The IDs of providers' sessions are secret.
func describe(targets []session.Match) string {
	var names []string
	for _, m := range targets {
		switch {
		case m.SID != "":
			names = append(names, "a provider session")
		case m.Subject != "":
			names = append(names, m.Subject)
		default:
			names = append(names, cmp.Or(m.Name, m.Email))
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > maxNamed {
		names = append(names[:maxNamed], fmt.Sprintf("and %d more", len(names)-maxNamed))
	}
	return strings.Join(names, ", ")
}
