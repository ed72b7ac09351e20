// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Event types begin with one of these.
const (
	ssfTypes  = "https://schemas.openid.net/secevent/ssf/event-type/"
	caepTypes = "https://schemas.openid.net/secevent/caep/event-type/"
	riscTypes = "https://schemas.openid.net/secevent/risc/event-type/"
)

// Types of events about a stream.
const (
	typeVerification  = ssfTypes + "verification"
	typeStreamUpdated = ssfTypes + "stream-updated"
)

// EventTypes returns the types of events that have an effect. The agent requests them for its streams.
func EventTypes() []string {
	return slices.Sorted(maps.Keys(orders))
}

// orders maps types of events to their effect on the sessions of the subject. Other types have no effect.
var orders = map[string]func(t *Transmitter, payload jose.Claims) action{
	caepTypes + "session-revoked":          always(end),
	caepTypes + "token-claims-change":      always(reconsider),
	caepTypes + "assurance-level-change":   always(reconsider),
	caepTypes + "credential-change":        credentialChange,
	caepTypes + "device-compliance-change": deviceCompliance,

	riscTypes + "account-disabled":                   always(end),
	riscTypes + "account-purged":                     always(end),
	riscTypes + "account-credential-change-required": always(end),
	riscTypes + "sessions-revoked":                   always(end), // before CAEP
	riscTypes + "credential-compromise":              credentialChange,
}

// killingTypes say that whoever holds the user's sessions must lose all access. Like a kill, they also reach processes
// and created sessions.
var killingTypes = []string{riscTypes + "account-disabled", riscTypes + "account-purged", riscTypes + "credential-compromise"}

func always(o action) func(*Transmitter, jose.Claims) action {
	return func(*Transmitter, jose.Claims) action { return o }
}

// credentialChange handles every change of a credential alike, because an attacker with a stolen session may also add
// credentials.
func credentialChange(t *Transmitter, _ jose.Claims) action {
	switch t.CredentialChange {
	case Reconsiders:
		return reconsider
	case WantsFresh:
		return endUntilFresh
	}
	return end
}

// deviceCompliance ends the sessions unless the event says that the device complies.
func deviceCompliance(t *Transmitter, payload jose.Claims) action {
	status, err := payload.Text("current_status")
	if t.DeviceCompliance == Ignores || err == nil && status == "compliant" {
		return noEffect
	}
	return end
}

// effect is the effect of a SET about a subject.
type effect struct {
	order   action
	kills   bool // the sessions end as after a kill
	targets []session.Match
	users   []session.Match // that the subject names beside a session in targets
	name    string          // of the event, for people
	message string          // for the user, or empty
}

// effect returns the effect of a SET about a subject. Of several events, the strongest counts. The error is a *refusal or an
// *unmatched.
func (s *set) effect(t *Transmitter, who subjects, critical []string) (effect, error) {
	v := effect{order: noEffect, name: s.names()}
	for name, payload := range s.events {
		if decide := orders[name]; decide != nil {
			order := decide(t, payload)
			v.order = max(v.order, order)
			v.kills = v.kills || (order >= end && slices.Contains(killingTypes, name))
			v.message = max(v.message, userReason(payload))
		}
	}
	if v.order == noEffect {
		return v, nil
	}
	var err error
	v.targets, err = s.targets(who, critical)
	var none *unmatched
	if err != nil && !errors.As(err, &none) {
		return v, &refusal{codeRequest, err}
	}

	for _, subject := range s.subjects() {
		for _, user := range who.usersIn(subject) {
			if err == nil && !slices.Contains(v.targets, user) && !slices.Contains(v.users, user) {
				v.users = append(v.users, user)
			}
		}
	}
	return v, err
}

// targets returns the sessions for the claim sub_id and, as before SSF 1.0, for the member subject of each event. These should be the
// same. If they are not, it is unknown which one is right, and all count.
func (s *set) targets(who subjects, critical []string) ([]session.Match, error) {
	var all []session.Match
	var none *unmatched
	list := s.subjects()
	for _, subject := range list {
		found, err := who.find(subject, critical)
		if err != nil && !errors.As(err, &none) {
			return nil, err
		}
		all = append(all, found...)
	}
	switch {
	case len(list) == 0:
		return nil, errors.New("the event has no subject")
	case len(all) == 0:
		return nil, none
	}
	slices.SortFunc(all, func(a, b session.Match) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return slices.Compact(all), nil
}

func (s *set) subjects() []json.RawMessage {
	var list []json.RawMessage
	if s.subject != nil {
		list = append(list, s.subject)
	}
	for _, payload := range s.events {
		if old, has := payload["subject"]; has {
			list = append(list, old)
		}
	}
	return list
}

// names lists the types of a SET's events, for people.
func (s *set) names() string {
	var list []string
	for name := range s.events {
		for _, prefix := range []string{ssfTypes, caepTypes, riscTypes} {
			name = strings.TrimPrefix(name, prefix)
		}
		list = append(list, jose.Printable(name))
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// userReason returns the message of a CAEP event for the user, in English if there is a choice.
func userReason(payload jose.Claims) string {
	if text, err := payload.Text("reason_user"); err == nil { // before CAEP 1.0
		return jose.Printable(text)
	}
	byLanguage, err := jose.ParseClaims(payload["reason_user"])
	if err != nil {
		return ""
	}
	var text string
	for language := range byLanguage {
		some, err := byLanguage.Text(language)
		if err != nil {
			continue
		}
		if text = max(text, some); strings.HasPrefix(strings.ToLower(language), "en") {
			return jose.Printable(some)
		}
	}
	return jose.Printable(text)
}

// sessionEnd returns the end of the sessions, with the message for their users.
func (v *effect) sessionEnd(t *Transmitter, now time.Time) session.End {
	message := v.name
	if v.message != "" {
		message = fmt.Sprintf("%s: %s", v.name, v.message)
	}

	reason := session.ReasonProvider
	if v.kills {
		reason = session.ReasonKilled
	}
	return session.End{Reason: reason, By: t.Issuer, Message: jose.Printable(message), At: now}
}
