// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Tokens and cutoffs survive a restart until they are deleted. A cutoff that was raised again after its deletion stays.
func TestDeletionsAreSoonButSure(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s := open(t, dir, "boot", clock)
	w := session.Cutoff{Issuer: "https://idp", SID: "one", Before: 5, End: session.End{Reason: session.ReasonProvider}}
	again := w
	again.SID, again.Before = "two", 6
	for _, id := range []session.ID{{1}, {2}} {
		if err := s.PutTokens(id, []byte{id[0]}); err != nil {
			t.Fatal(err)
		}
	}
	for _, w := range []session.Cutoff{w, again} {
		if err := s.SaveCutoff(w); err != nil {
			t.Fatal(err)
		}
	}
	s.DeleteTokensSoon(session.ID{1})
	s.DeleteCutoffSoon(w)
	again.Before = 4 // an earlier one of the same name
	s.DeleteCutoffSoon(again)
	closeStore(t, s)
	s = open(t, dir, "boot", clock)
	defer closeStore(t, s)
	tokens, err := s.LoadTokens()
	if err != nil || len(tokens) != 1 || len(tokens[session.ID{2}]) != 1 {
		t.Errorf("tokens: %v, %v", tokens, err)
	}
	cutoffs, err := s.LoadCutoffs()
	if err != nil || len(cutoffs) != 1 || cutoffs[0].SID != "two" || cutoffs[0].Before != 6 {
		t.Errorf("cutoffs: %+v, %v", cutoffs, err)
	}
}
