// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/jsonbody"
)

// maxKillBody bounds the body of a webhook's request. Senders put whole alerts into the reason.
const maxKillBody = 1 << 20

// Webhook describes a client that may end sessions with a plain HTTP request. Package config checks the fields.
type Webhook struct {
	Name   string   // for logs, and for messages to users
	Tokens []string // bearer tokens
	Issuer string   // it may only end sessions of this issuer's users; empty: all sessions
}

// killFields are the members of api.KillSignal that select sessions.
var killFields = []string{"issuer", "subject", "email", "sid", "session"}

// hook serves a Webhook.
type hook struct {
	cfg    Webhook
	tokens bearer.Secrets
}

// hookOf returns the webhook with a token, or nil.
func (s *Signals) hookOf(token string) *hook {
	var found *hook
	for i := range s.hooks {
		if s.hooks[i].tokens.Accept(token) {
			found = &s.hooks[i]
		}
	}
	return found
}

// kill serves the requests of webhooks.
func (s *Signals) kill(w http.ResponseWriter, r *http.Request) {
	token, _ := bearer.Token(r)
	h := s.hookOf(token)
	switch s.checkers.kill.admit(r, h != nil) {
	case limited:
		s.cfg.Counts.Inc(WebhookLimited)
		writeError(w, http.StatusTooManyRequests, api.CodeTooMany, "too many failed attempts from this address")
		return
	case denied:
		s.cfg.Counts.Inc(WebhookUnauthenticated)
		s.cfg.Log.Warn("webhook", "outcome", WebhookUnauthenticated, "source", source(r))
		bearer.Challenge(w, r)
		writeError(w, http.StatusUnauthorized, api.CodeUnauthenticated, "no webhook has this bearer token")
		return
	}
	log := s.cfg.Log.With("webhook", h.cfg.Name, "source", source(r))
	who, reason, err := h.read(w, r)
	if err != nil {
		s.cfg.Counts.Inc(WebhookRefused)
		log.Warn("webhook", "outcome", WebhookRefused, "reason", jose.Printable(err.Error()))
		writeError(w, http.StatusBadRequest, api.CodeBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actTimeout) // the client may hang up
	defer cancel()

	by := api.Caller{Name: "webhook/" + h.cfg.Name, Source: netip.AddrPortFrom(source(r), 0)}
	res := s.cfg.Orders.Do(ctx, kill.Request{Kind: kill.Webhook, By: by, Who: []session.Match{who},
		End: session.End{Reason: session.ReasonKilled, By: by.Name, Message: reason, At: s.cfg.Now()}})

	log = log.With("issuer", who.Issuer, "subject", describe([]session.Match{who}), "sessions", res.EndedHere)
	if !who.ID.IsZero() {
		log = log.With("session", who.ID)
	}
	if res.NeedsRetry() {
		s.cfg.Counts.Inc(WebhookFailed)
		log.Error("webhook", "outcome", WebhookFailed, "error", res.Problems())

		answer := api.Error{Code: api.CodeUnavailable, Verdict: res.Verdict,
			Message: "the kill " + errNotDone.Error() + "; try again"}
		if res.Verdict != nil {
			answer.Message = "access may not be fully terminated: " + res.Verdict.String() + "; try again"
		}
		w.Header().Set("Retry-After", retryAfter)
		writeJSON(w, "application/json", http.StatusServiceUnavailable, answer)
		return
	}
	s.cfg.Counts.Inc(WebhookEnded)
	log.Info("webhook", "outcome", WebhookEnded, "reason", reason)

	answer := api.KillSignaled{Ended: res.EndedHere, Unseen: killreport.UnseenWork(res.KillResult)}
	if res.Problems() != "" {
		answer.Verdict = res.Verdict
	}
	writeJSON(w, "application/json", http.StatusOK, answer)
}

func (h *hook) read(w http.ResponseWriter, r *http.Request) (session.Match, string, error) {
	if ct, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || ct != "application/json" {
		return session.Match{}, "", errors.New("the content type must be application/json")
	}
	body, err := readBody(w, r, maxKillBody)
	if err != nil {
		return session.Match{}, "", err
	}
	return h.parse(body)
}

// parse reads an api.KillSignal. It refuses unknown members, because they could be meant to select fewer sessions.
//
// A template sends null or a blank for a value that it lacks. Such a selector is ignored, which is safe because the
// request is refused unless another one names a user or a session.
func (h *hook) parse(body []byte) (who session.Match, reason string, err error) {
	members, err := jsonbody.Fields(body)
	if err != nil {
		return who, "", err
	}

	fields := map[string]string{}
	for _, member := range members {
		name := session.FoldName(member.Name)
		_, isRepeated := fields[name]

		switch {
		case name == "reason":
			reason = jsonbody.AnyText(member.Value)
			continue
		case !slices.Contains(killFields, name):
			return who, "", fmt.Errorf("unknown field %q", jose.Printable(member.Name))
		case isRepeated:
			return who, "", fmt.Errorf("field %s is given more than once", name)
		}

		fields[name], err = parseSelector(member.Value)
		if err != nil {
			return who, "", fmt.Errorf("field %s %w", name, err)
		}
	}

	who = session.Match{Issuer: fields["issuer"], Name: session.TrimName(fields["subject"]),
		Email: session.TrimName(fields["email"]), SID: fields["sid"]}
	if id := fields["session"]; id != "" {
		if who.ID, err = session.ParseID(session.TrimName(id)); err != nil {
			return who, "", err
		}
	}

	if h.cfg.Issuer != "" {
		if who.Issuer != "" && who.Issuer != h.cfg.Issuer {
			return who, "", errors.New("this webhook isn't allowed to terminate sessions from that issuer")
		}
		who.Issuer = h.cfg.Issuer
	}
	return who, session.CleanMessage(reason), who.Check()
}

// parseSelector reads a member that selects sessions, and returns "" for a blank one. Spaces and line breaks around it
// are left over from the sender's script.
func parseSelector(raw json.RawMessage) (string, error) {
	text, err := jsonbody.Text(raw)
	if err != nil || session.IsBlank(text) {
		return "", err
	}

	text = strings.Trim(text, " \t\r\n")
	if len(text) > 4*jose.MaxText || strings.ContainsFunc(text, unicode.IsControl) {
		return "", errors.New("is too long or not printable")
	}
	return text, nil
}
