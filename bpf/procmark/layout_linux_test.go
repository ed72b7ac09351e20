// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cilium/ebpf/btf"
)

// The maps stay in the kernel through upgrades, and "curfew kill --local" reads those of any release. The test loads nothing.
func TestPinnedLayoutsStay(t *testing.T) {
	spec, err := loadMarks()
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"marks": "TaskStorage 4 16 0", "claims": "Hash 8 48 65536",
		"owners": "Hash 8 3968 16384", "counts": "Hash 8 16 16384", "ended": "Hash 8 8 16384",
		"accounts": "Hash 8 36 16384",
	} {
		m := spec.Maps[name]
		if got := fmt.Sprint(m.Type, m.KeySize, m.ValueSize, m.MaxEntries); got != want {
			t.Errorf("map %s: %s, want %s", name, got, want)
		}
	}

	for name, want := range map[string]string{
		"mark":     "login@0 kind@8 cgroup@12",
		"claim":    "login@0 local_addr@8 remote_addr@24 local_port@40 remote_port@42 pad@44",
		"owner":    "service@0 size@64 data@68",
		"counts":   "forks@0 lost@8",
		"process":  "login@0 started_boot_ns@8 pid@16 uid@20 kind@24 exiting@28 program@32",
		"accounts": "count@0 uids@4",
		"facts":    "process@0 parent@48 login_uid@52 has_moved@56 serves_mount@60 sockets@64 input_peer@128 pad@132",
	} {
		var layout *btf.Struct
		if err := spec.Types.TypeByName(name, &layout); err != nil {
			t.Fatal(err)
		}

		var fields []string
		for _, member := range layout.Members {
			fields = append(fields, fmt.Sprintf("%s@%d", member.Name, member.Offset.Bytes()))
		}
		if got := strings.Join(fields, " "); got != want {
			t.Errorf("struct %s: %s, want %s", name, got, want)
		}
	}

	if marksKindKIND_COMMAND != 0 || marksKindKIND_SSHD != 1 || marksKindKIND_CLOSING != 2 || marksKindKIND_SPARED != 3 {
		t.Error("the kinds of marks have other numbers")
	}
}
