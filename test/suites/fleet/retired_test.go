// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestCommandsDoNotWaitForARetiredFirstNode(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	first := f.addNamed(t, "")
	second := f.addNamed(t, sso.ProviderYAML(t, f.issuer, "", "")) // or her session would end with its provider
	f.signIn(t, first, nil)

	first.MustCurfew(t, "cluster", "promote", second.Name)
	first.Stop(t)
	second.MustCurfew(t, "cluster", "remove", first.Name)
	kit.Eventually(t, "a catalog without the first node", func() bool {
		return !strings.Contains(f.says(t, second.Name, "status").Stdout, first.Name)
	})

	var silent net.Listener
	kit.Check(t, first.Host.Do(func() (err error) {
		silent, err = net.Listen("tcp", first.Gateway)
		return err
	}))
	var attempts atomic.Int32
	peers.Serve(t, silent, func(c net.Conn) {
		attempts.Add(1)
		_, _ = io.Copy(io.Discard, c)
	})

	// On a busy machine, a slow handshake also starts the next one.
	kit.Eventually(t, "commands that leave the old address alone", func() bool {
		attempts.Store(0)
		f.says(t, second.Name, "status")
		f.says(t, "host 1", "connect", "--stdio", "any")
		return attempts.Load() == 0
	})
}
