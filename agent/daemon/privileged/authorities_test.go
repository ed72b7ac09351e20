// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
)

type lastUse struct{ services signer.Services }

func (l *lastUse) Use(s signer.Services) error { l.services = s; return nil }
func (l *lastUse) Close()                      {}

func TestSignerFollowsTheSettingsInUse(t *testing.T) {
	server := &lastUse{}
	a := &authorities{signingServer: server}
	offer := func(name string) func() {
		return func() { _ = a.offer(signer.Services{name: {}}, []byte(name)) }
	}
	inUse := func(name string) func() { return func() { a.follow(&enforcer.Settings{Content: []byte(name)}) } }
	for i, step := range []struct {
		do   func()
		want string
	}{
		{offer("first"), "first"},
		{offer("refused"), "refused"}, {func() { a.decide(false) }, "first"}, {inUse("first"), "first"},
		{offer("second"), "second"}, {func() { a.decide(true) }, "second"},
		{func() { a.decide(false) }, "second"}, // a file with a mistake
		{offer("late"), "late"}, {func() { a.decide(false) }, "second"}, {inUse("late"), "late"},
		{func() { a.decide(false) }, "late"},
	} {
		step.do()
		if _, ok := server.services[step.want]; !ok {
			t.Fatalf("step %d: the signer has %v, want %s", i, server.services, step.want)
		}
	}
}
