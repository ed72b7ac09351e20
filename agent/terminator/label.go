// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/bpf"
)

// The kernel has little room for a session's label. So bpf.Label.Names has namesMark, and then a hash of each other name
// of the user, separated by spaces. It is empty if the agent is older, or the subject leaves no room.
const (
	namesMark = "="
	hashSize  = 6 // bytes; a collision can only end one session too many
)

func labelOf(s *session.Session) bpf.Label {
	hashes := []string{namesMark}
	for _, name := range []string{s.Identity.UserName, s.Identity.UPN, s.Identity.Email} {
		if name != "" {
			hashes = append(hashes, hashName(name))
		}
	}
	return bpf.Label{Session: s.ID, Subject: s.Identity.Subject, Names: strings.Join(hashes, " ")}
}

// hashName returns the same hash for names that strings.EqualFold holds equal.
func hashName(name string) string {
	sum := sha256.Sum256([]byte(session.FoldName(name)))
	return base64.RawStdEncoding.EncodeToString(sum[:hashSize])
}

// localMatcher selects sessions in the kernel as session.Selector does in the table.
type localMatcher struct {
	prefix, subject, hash string

	bySubject bool // a session has the name as its subject
	unnamed   int  // other sessions with connections whose labels lack the names
}

func newLocalMatcher(req api.KillRequest) *localMatcher {
	return &localMatcher{prefix: strings.ToLower(req.Session), subject: req.Subject, hash: hashName(req.Subject)}
}

// match reports whether the request selects a session. A request without a session and a subject matches nothing.
func (m *localMatcher) match(s bpf.PinnedSession) bool {
	switch {
	case !strings.HasPrefix(s.Label.Session.String(), m.prefix):
		return false
	case m.subject == "":
		return m.prefix != ""
	case sameSubject(s.Label.Subject, m.subject):
		m.bySubject = true
		return true
	case s.Label.Names == "" && s.Sockets > 0:
		m.unnamed++
	}
	return slices.Contains(strings.Fields(s.Label.Names), m.hash)
}

// unsure reports whether the user may have connections that match has not recognized.
func (m *localMatcher) unsure() bool { return m.unnamed > 0 && !m.bySubject }

// sameSubject compares a subject with a label in the kernel. Labels are cut at 127 bytes.
func sameSubject(label, subject string) bool {
	return label == subject || len(label) == 127 && strings.HasPrefix(subject, label)
}
