// SPDX-License-Identifier: Apache-2.0

package server

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

func TestNoDetailGetsAKillRefused(t *testing.T) {
	f := &fake{}
	socket, _ := serve(t, f, nil)

	for sent, want := range map[api.KillRequest]api.KillRequest{
		{Subject: " alice\n"}:            {Subject: "alice"},
		{Group: "dba\t"}:                 {Group: "dba"},
		{Session: "aaaa0 "}:              {Session: idA.String()},
		{Issuer: "idp", Subject: "00u "}: {Issuer: "idp", Subject: "00u "},

		{Subject: "bob", Reason: "one\r\ntwo\x1b\u202e"}:    {Subject: "bob", Reason: "one two"},
		{Subject: "bob", Reason: strings.Repeat("é", 5000)}: {Subject: "bob", Reason: strings.Repeat("é", 510) + "..."},
	} {
		if _, err := control.NewClient(socket).Kill(t.Context(), sent); err != nil {
			t.Errorf("%+v: %v", sent, err)
			continue
		}

		f.mu.Lock()
		got := f.killed[len(f.killed)-1]
		f.mu.Unlock()
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
