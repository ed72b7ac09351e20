// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

func TestTwoMembersProveACopyAndOneDoesNot(t *testing.T) {
	for _, firstName := range []string{"", "web1"} {
		identity, err := openIdentity(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer identity.close()

		c := &connector{log: slog.New(slog.DiscardHandler), identity: identity, members: map[string]*member{}}
		c.home = &home{path: filepath.Join(t.TempDir(), keyhome.File), was: keyhome.Home{FirstAddress: firstName}}
		c.ctx, c.fail = context.WithCancelCause(t.Context())
		for _, name := range []string{"first", "second", "down"} {
			c.members[name] = &member{connector: c}
			c.members[name].listed.Store(&dialout.Member{Name: name})
		}

		c.members["first"].refusedAsDuplicate()
		if c.members["first"].mayDial() || !c.members["down"].mayDial() || c.ctx.Err() != nil {
			t.Error("one refusal must affect exactly that member")
		}

		c.members["second"].refusedAsDuplicate()
		joinsAnew := errors.Is(context.Cause(c.ctx), errFoundCopy)
		if c.members["down"].mayDial() || joinsAnew != (firstName != "") {
			t.Errorf("after two refusals, with the first name %q: %v", firstName, context.Cause(c.ctx))
		}
	}
}
