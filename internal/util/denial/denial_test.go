// SPDX-License-Identifier: Apache-2.0

package denial

import (
	"os"
	"strings"
	"testing"
)

func TestRootGetsTheLikelyCause(t *testing.T) {
	const all = ^uint64(0)
	for want, p := range map[string]process{
		"sysadm_t domain; run the command through systemd": {capabilities: all, label: "sysadm_u:sysadm_r:sysadm_t:s0", selinux: true},
		"/usr/bin/bash profile;":                           {capabilities: all, label: "/usr/bin/bash (enforce)"},
		"lacks CAP_BPF:":                                   {capabilities: 1 << NetAdmin.bit, label: "docker-default (enforce)"},
		"something is restricting root":                    {capabilities: all, label: "unconfined"},
	} {
		if got := p.causeForRoot([]Capability{BPF, NetAdmin}); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q in it", p, got, want)
		}
	}
}

func TestOnlyOthersAreToldToBecomeRoot(t *testing.T) {
	const forUser = "run it as root"
	if got := Hint(forUser); (got == forUser) == (os.Geteuid() == 0) {
		t.Errorf("user %d gets %q", os.Geteuid(), got)
	}
}
