// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// The kernel has little room for a session's label. So bpf.Label.Names has words, separated by spaces: one of the marks
// below, a hash of each name that means the user, the short IDs from before extensions, and as much of a readable name
// as still fits. It is empty if the agent is older, or the subject leaves no room.
const (
	markComplete   = "."
	markLacksIDs   = "=" // also all labels of an agent that writes no IDs
	markLacksNames = "+" // and IDs

	shownPrefix = "~" // of the readable name; no hash or ID begins with it
	minShown    = 12  // bytes; nobody recognizes less of a name

	labelRoom = 126 // bytes for the subject and the words
	hashSize  = 6   // bytes; a collision can only end one session too many
)

func newLabel(s *session.Session, names []string, earlier []session.ID) bpf.Label {
	mark, words := markComplete, ""
	add := func(word, lacking string) {
		if len(s.Identity.Subject+mark+words+" "+word) <= labelRoom {
			words += " " + word
		} else if mark == markComplete {
			mark = lacking
		}
	}
	for _, name := range names {
		add(hashName(session.TrimName(name)), markLacksNames)
	}
	for _, id := range earlier {
		add(id.Short(), markLacksIDs)
	}

	// The name is one word, so that no part of it can pass for a hash or an ID.
	name := strings.Join(strings.Fields(session.CleanMessage(cmp.Or(s.Identity.Verified().Email, s.Identity.Label()))), "_")
	room := labelRoom - len(s.Identity.Subject+mark+words+" "+shownPrefix)
	hasName := s.Identity.Email+s.Identity.UserName != "" && name != s.Identity.Subject
	if hasName && room >= min(len(name), minShown) {
		words += " " + shownPrefix + listing.Shorten(name, room)
	}
	return bpf.Label{Session: s.ID, Subject: s.Identity.Subject, Names: mark + words}
}

// shownName returns the readable name in a label, or "". The user may have chosen it, and it selects nobody.
func shownName(l bpf.Label) string {
	_, name, _ := strings.Cut(l.Names, " "+shownPrefix)
	return name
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
	unnamed   int  // other sessions with connections whose labels lack names
	byID      bool // a session has the ID
	extended  int  // other sessions with connections whose labels lack earlier IDs
}

func newLocalMatcher(req api.KillRequest) *localMatcher {
	return &localMatcher{prefix: strings.ToLower(req.Session), subject: req.Subject, hash: hashName(req.Subject)}
}

// match reports whether the request selects a session. A request without a session and a subject matches nothing.
func (m *localMatcher) match(s bpf.PinnedSession) bool {
	switch {
	case !m.matchID(s):
		return false
	case m.subject == "":
		return m.prefix != ""
	case sameSubject(s.Label.Subject, m.subject):
		m.bySubject = true
		return true
	case slices.Contains(strings.Fields(s.Label.Names), m.hash):
		return true
	case (s.Label.Names == "" || strings.HasPrefix(s.Label.Names, markLacksNames)) && s.Sockets > 0:
		m.unnamed++
	}
	return false
}

func (m *localMatcher) matchID(s bpf.PinnedSession) bool {
	short := m.prefix[:min(len(m.prefix), session.ShortLen)]
	earlier := func(word string) bool { return len(word) == session.ShortLen && strings.HasPrefix(word, short) }
	found := strings.HasPrefix(s.Label.Session.String(), m.prefix) ||
		slices.ContainsFunc(strings.Fields(s.Label.Names), earlier)
	if found {
		m.byID = true
	} else if !strings.HasPrefix(s.Label.Names, markComplete) && s.Sockets > 0 {
		m.extended++
	}
	return found
}

// unsure reports whether the user may have connections that match has not recognized.
func (m *localMatcher) unsure() bool {
	return m.unnamed > 0 && !m.bySubject || m.extended > 0 && !m.byID
}

// sameSubject compares a subject with a label in the kernel. Labels are cut at 127 bytes.
func sameSubject(label, subject string) bool {
	return session.TrimName(label) == subject || len(label) == 127 && strings.HasPrefix(subject, label)
}
