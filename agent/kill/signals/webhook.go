// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"bytes"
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
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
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
func (h *hook) parse(body []byte) (who session.Match, reason string, err error) {
	c, err := jose.ParseClaims(cleanBody(body))
	if err != nil {
		return who, "", err
	}

	if raw, ok := c["reason"]; ok && json.Unmarshal(raw, &reason) != nil {
		reason = string(raw) // a number or an object is as good a reason as a string
	}
	delete(c, "reason")

	fields := map[string]string{}
	for name, raw := range c {
		if !slices.Contains(killFields, name) {
			return who, "", fmt.Errorf("unknown field %q", jose.Printable(name))
		}
		if (name == "subject" || name == "email") && isBlank(raw) { // a template has no value, and the other may do
			continue
		}
		if fields[name], err = parseSelector(raw); err != nil {
			return who, "", fmt.Errorf("field %s %w", name, err)
		}
	}

	who = session.Match{Issuer: fields["issuer"], Name: session.TrimName(fields["subject"]),
		Email: session.TrimName(fields["email"]), SID: fields["sid"]}
	if id, ok := fields["session"]; ok {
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

// cleanBody removes what a sender's template adds to valid JSON: a byte order mark, and line breaks or invalid UTF-8 in
// the reason.
func cleanBody(body []byte) []byte {
	return bytes.Map(func(r rune) rune { return max(r, ' ') }, bytes.TrimPrefix(body, []byte("\uFEFF")))
}

func isBlank(raw json.RawMessage) bool {
	var text string
	return json.Unmarshal(raw, &text) == nil && strings.TrimSpace(text) == ""
}

// parseSelector reads a member that selects sessions. Spaces and line breaks around it are left over from the sender's script.
func parseSelector(raw json.RawMessage) (string, error) {
	var text string
	err := json.Unmarshal(raw, &text)
	text = strings.Trim(text, " \t\r\n")

	switch {
	case err != nil || text == "" || len(text) > 4*jose.MaxText || strings.ContainsFunc(text, unicode.IsControl):
		return "", errors.New("is empty, too long, not printable, or not a string")
	case strings.ContainsRune(text, utf8.RuneError):
		return "", errors.New("isn't valid UTF-8")
	}
	return text, nil
}
