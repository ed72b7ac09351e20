// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func TestUntrackedHostsThatAUserMayHaveUsed(t *testing.T) {
	var members []Member
	for _, name := range []string{"used", "unused", "silent"} {
		members = append(members, member(name, offered("ssh", "ssh", "localhost:22", "true", true)))
	}

	used := map[roster.ID][]string{"used": {"ssh"}, "unused": {"db"}}
	got := newCatalog(members, nil).ProcessesFor(used).Untracked
	if want := []string{"ssh.silent", "ssh.used"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
