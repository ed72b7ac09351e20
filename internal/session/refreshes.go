// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"time"
)

// A user can remove the request for a refresh token from the sign-in link, and would then escape revalidation. So the
// table notes which providers issue such tokens. The note is a cutoff for a provider's session that can't exist. It is
// stored and reaches all nodes like any other, and ends nothing.

// renewRefreshNote is the age at which a note is made again. It is forgotten after MaxLifetime.
const renewRefreshNote = 24 * time.Hour

// NoteRefreshToken notes that an issuer sent a refresh token to one of its clients.
func (t *Table) NoteRefreshToken(issuer, client string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.cfg.Clock.Wall()
	isRecent := func(w *storedCutoff) bool { return now.Sub(w.End.At) < renewRefreshNote }
	if !slices.ContainsFunc(t.refreshNotesLocked(issuer, client), isRecent) {
		t.keepLocked(decodeCutoff(Cutoff{Issuer: issuer, SID: refreshSID + client, Origin: t.self,
			Before: OriginTime(t.cfg.Clock.Boot()), End: End{Reason: "refreshes", By: issuer, At: now}}))
	}
}

// IssuesRefreshTokens reports whether any node has called NoteRefreshToken for a client.
func (t *Table) IssuesRefreshTokens(issuer, client string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.refreshNotesLocked(issuer, client)) > 0
}

func (t *Table) refreshNotesLocked(issuer, client string) []*storedCutoff {
	return t.cutoffs.byScope[cutoffScope{issuer: issuer, sid: refreshSID + client}]
}
