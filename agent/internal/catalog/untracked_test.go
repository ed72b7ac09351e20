// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/session"
)

func TestUntrackedHostsThatAUserMayHaveUsed(t *testing.T) {
	var members []Member
	for name, allow := range map[string]string{
		"hers":   `"dba" in identity.groups`,
		"night":  `"dba" in identity.groups && now.getHours() == 3 && source == "10.0.0.1"`,
		"strong": `"hwk" in identity.amr`,
		"former": `"ops" in identity.groups`,
		"silent": `"ops" in identity.groups`,
		"other":  `"ops" in identity.groups && now.getHours() == 3`,
	} {
		members = append(members, member(name, offered("ssh", "ssh", "localhost:22", allow, true)))
	}

	alice := session.Identity{Subject: "alice", Groups: []string{"dba"}}
	used := map[roster.ID][]string{"former": {"ssh"}, "hers": nil, "night": nil, "strong": nil, "other": nil}
	got := newCatalog(members, nil).ProcessesFor([]session.Identity{alice}, used).Untracked
	if want := []string{"ssh.former", "ssh.hers", "ssh.night", "ssh.silent", "ssh.strong"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
