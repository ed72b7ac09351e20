// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Limits on subjects.
const (
	maxIdentifier = jose.MaxSubject
	maxEmail      = 320
	maxAliases    = 16
)

// unmatched is the reason why a valid subject matches no session. The transmitter gets no error for it: RFC 8935, section 2, and SSF
// 1.0, section 9.3, allow errors only for invalid events. It is counted, and logged as a warning.
type unmatched struct {
	outcome string // EventUnmapped, EventForeign or EventCritical
	reason  string
}

func (u *unmatched) Error() string { return u.reason }

// role says what an identifier stands for.
type role int

const (
	wholeSubject role = iota // a user or a session
	userRole
	sessionRole
)

// subjects finds the sessions for the subjects of a transmitter's events. It is immutable and safe for concurrent
// use.
type subjects struct {
	own      string // the transmitter's issuer
	issuers  []string
	opaque   role // of an identifier of format opaque that is the whole subject
	sessions bool // whether identifiers of sessions are the claim sid in ID tokens
}

func subjectsOf(t *Transmitter) subjects {
	s := subjects{own: t.Issuer, issuers: t.Issuers, opaque: sessionRole, sessions: t.SessionIDs != IsUnknown}
	if t.Opaque == MeansUser {
		s.opaque = userRole
	}
	return s
}

// find returns the sessions for a subject identifier (RFC 9493, and SSF 1.0, section 3). critical names members of
// complex subjects that must be understood. The error is an *unmatched, or says what is malformed.
func (s subjects) find(raw json.RawMessage, critical []string) ([]session.Match, error) {
	c, err := jose.ParseClaims(raw)
	if err != nil {
		return nil, fmt.Errorf("subject: %w", err)
	}
	format, err := formatOf(c)
	if err != nil {
		return nil, err
	}
	if format == "complex" {
		return s.complex(c, critical)
	}
	return s.simple(c, format, wholeSubject)
}

// formatOf returns the format of an identifier. Complex subjects had none before SSF 1.0, and simple ones a
// subject_type with hyphens before RFC 9493.
func formatOf(c jose.Claims) (string, error) {
	format, err1 := c.Text("format")
	old, err2 := c.Text("subject_type")
	if err := errors.Join(err1, err2); err != nil {
		return "", fmt.Errorf("subject: %w", err)
	}
	switch {
	case format != "":
		return format, nil
	case old != "":
		return strings.ReplaceAll(old, "-", "_"), nil
	case c["user"] != nil || c["session"] != nil || c["device"] != nil || c["tenant"] != nil:
		return "complex", nil
	}
	return "", errors.New("subject: format is missing")
}

// complex returns the sessions for a complex subject. It uses only the members for the session and the user. Others,
// such as a device, are unknown here, so more sessions may match than the transmitter means.
func (s subjects) complex(c jose.Claims, critical []string) ([]session.Match, error) {
	if namesAllSessions(c["session"]) {
		critical = slices.DeleteFunc(slices.Clone(critical), func(name string) bool { return name == "session" })
	} else if c["session"] != nil && s.sessions { // it is more precise than the user
		found, err := s.member(c, "session", sessionRole)
		if err == nil {
			return found, understood(c, critical, "session", "user")
		}
		if _, ok := errors.AsType[*unmatched](err); !ok {
			return nil, err
		}
	}
	if c["user"] == nil {
		return nil, &unmatched{EventUnmapped, "the subject doesn't identify a user or session that Curfew recognizes"}
	}
	if err := understood(c, critical, "user"); err != nil {
		return nil, err
	}
	return s.member(c, "user", userRole)
}

// usersIn returns the sessions of the user in a complex subject, whichever session it names too.
func (s subjects) usersIn(raw json.RawMessage) []session.Match {
	c, err := jose.ParseClaims(raw)
	if err != nil || c["user"] == nil {
		return nil
	}
	found, _ := s.member(c, "user", userRole) // the session is usable without it
	return found
}

// namesAllSessions reports whether the member session of a complex subject is the opaque ID "ALL". Some transmitters
// send that when an administrator signs a user out everywhere.
func namesAllSessions(raw json.RawMessage) bool {
	c, err := jose.ParseClaims(raw)
	if err != nil {
		return false
	}
	format, _ := formatOf(c) // the caller reports a malformed member
	id, _ := c.Text("id")
	return format == "opaque" && id == "ALL"
}

// understood returns an error if another member than those in names is critical: SSF 1.0, section 3.6.
func understood(c jose.Claims, critical []string, names ...string) error {
	for name := range c {
		if slices.Contains(critical, name) && !slices.Contains(names, name) {
			return &unmatched{EventCritical, fmt.Sprintf("the subject has an unsupported critical member, %s", name)}
		}
	}
	return nil
}

// member returns the sessions for one member of a complex subject.
func (s subjects) member(c jose.Claims, name string, as role) ([]session.Match, error) {
	m, err := jose.ParseClaims(c[name])
	if err != nil {
		return nil, fmt.Errorf("subject: %s: %w", name, err)
	}
	format, err := formatOf(m)
	if err != nil {
		return nil, err
	}
	if format == "complex" {
		return nil, fmt.Errorf("subject: %s is itself a complex subject", name)
	}
	return s.simple(m, format, as)
}

// simple returns the sessions for an identifier of RFC 9493, section 3.2.
func (s subjects) simple(c jose.Claims, format string, as role) ([]session.Match, error) {
	switch format {
	case "iss_sub":
		return s.issSub(c, as)
	case "email":
		email, err := identifier(c, "email", maxEmail)
		if err != nil {
			return nil, err
		}
		return s.atEach(func(iss string) session.Match { return session.Match{Issuer: iss, Email: email} }), nil
	case "opaque":
		id, err := identifier(c, "id", maxIdentifier)
		if err != nil {
			return nil, err
		}
		if as == wholeSubject {
			as = s.opaque
		}
		if as == sessionRole && !s.sessions {
			return nil, &unmatched{EventUnmapped, "the subject is one of the transmitter's own sessions"}
		}
		return s.atEach(func(iss string) session.Match { return matchOf(iss, id, as) }), nil
	case "aliases":
		return s.aliases(c, as)
	}
	// account, phone_number, did, uri, jwt_id, saml_assertion_id, ip-addresses: sessions have none of these.
	return nil, &unmatched{EventUnmapped, fmt.Sprintf("subject format %q isn't supported", jose.Printable(format))}
}

func (s subjects) issSub(c jose.Claims, as role) ([]session.Match, error) {
	iss, err1 := identifier(c, "iss", jose.MaxText*4)
	sub, err2 := identifier(c, "sub", maxIdentifier)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	var found []session.Match
	for _, issuer := range s.issuers {
		if s.standsFor(iss, issuer) {
			found = append(found, matchOf(issuer, sub, as))
		}
	}
	if len(found) == 0 {
		return nil, &unmatched{EventForeign,
			fmt.Sprintf("the transmitter isn't allowed to terminate sessions of users from %q", jose.Printable(iss))}
	}
	return found, nil
}

// standsFor reports whether the issuer in a subject means the users of a configured issuer. A provider with several
// authorization servers names all its users by the issuer of its transmitter. So that issuer stands for the configured
// ones below its URL, and for all of them if it is not configured itself.
func (s subjects) standsFor(named, configured string) bool {
	if named != s.own || named == configured {
		return named == configured
	}
	return !slices.Contains(s.issuers, s.own) || strings.HasPrefix(configured, strings.TrimSuffix(s.own, "/")+"/")
}

// aliases returns the sessions for any of several identifiers of one subject (RFC 9493, section 3.2.8).
func (s subjects) aliases(c jose.Claims, as role) ([]session.Match, error) {
	var list []json.RawMessage
	if json.Unmarshal(c["identifiers"], &list) != nil || len(list) == 0 || len(list) > maxAliases {
		return nil, fmt.Errorf("subject: expected 1 to %d identifiers", maxAliases)
	}
	var found []session.Match
	var none *unmatched
	for _, raw := range list {
		alias, err := jose.ParseClaims(raw)
		if err != nil {
			return nil, fmt.Errorf("subject: identifiers: %w", err)
		}
		format, err := formatOf(alias)
		if err != nil {
			return nil, err
		}
		if format == "aliases" || format == "complex" {
			return nil, fmt.Errorf("subject: aliases can't contain an identifier with format %s", format)
		}
		some, err := s.simple(alias, format, as)
		if err != nil && !errors.As(err, &none) {
			return nil, err
		}
		found = append(found, some...)
	}
	if len(found) == 0 {
		return nil, none
	}
	return found, nil
}

func (s subjects) atEach(match func(issuer string) session.Match) []session.Match {
	list := make([]session.Match, len(s.issuers))
	for i, iss := range s.issuers {
		list[i] = match(iss)
	}
	return list
}

func matchOf(iss, id string, as role) session.Match {
	if as == sessionRole {
		return session.Match{Issuer: iss, SID: id}
	}
	return session.Match{Issuer: iss, Subject: id}
}

// identifier returns a member that is required. Its maximum length is most bytes.
func identifier(c jose.Claims, name string, most int) (string, error) {
	v, err := c.Identifier(name)
	switch {
	case err != nil:
		return "", fmt.Errorf("subject: %w", err)
	case v == "" || len(v) > most || !jose.IsPrintable(v):
		return "", fmt.Errorf("subject: %s is missing, too long, or not printable", name)
	}
	return v, nil
}
