// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"time"
)

// A user can remove the request for a refresh token from the sign-in link, and would then escape revalidation. Removing
// the scope for a name would escape locks. So the table notes which providers issue such tokens and grant such scopes.
// The note is a cutoff for a provider's session that can't exist. It is stored and reaches all nodes like any other,
// and ends nothing.

// renewRefreshNote is the age at which a note is made again. It is forgotten after MaxLifetime.
const renewRefreshNote = 24 * time.Hour

// NoteRefreshToken notes that an issuer sent a refresh token to one of its clients.
func (t *Table) NoteRefreshToken(issuer, client string) { t.noteClient(issuer, refreshSID+client) }

// IssuesRefreshTokens reports whether any node has called NoteRefreshToken for a client.
func (t *Table) IssuesRefreshTokens(issuer, client string) bool {
	return t.hasClientNote(issuer, refreshSID+client)
}

// NoteScope notes that an issuer granted a scope to one of its clients. The scope must not contain a colon.
func (t *Table) NoteScope(issuer, client, scope string) {
	t.noteClient(issuer, scopeSID+scope+":"+client)
}

// GrantsScope reports whether any node has called NoteScope for a client and a scope.
func (t *Table) GrantsScope(issuer, client, scope string) bool {
	return t.hasClientNote(issuer, scopeSID+scope+":"+client)
}

func (t *Table) noteClient(issuer, sid string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.cfg.Clock.Wall()
	isRecent := func(w *storedCutoff) bool { return now.Sub(w.End.At) < renewRefreshNote }
	if !slices.ContainsFunc(t.cutoffs.byScope[cutoffScope{issuer: issuer, sid: sid}], isRecent) {
		t.keepLocked(decodeCutoff(Cutoff{Issuer: issuer, SID: sid, Origin: t.self,
			Before: OriginTime(t.cfg.Clock.Boot()), End: End{Reason: "refreshes", By: issuer, At: now}}))
	}
}

func (t *Table) hasClientNote(issuer, sid string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cutoffs.byScope[cutoffScope{issuer: issuer, sid: sid}]) > 0
}
