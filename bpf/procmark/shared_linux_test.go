// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestOnlyRootStartsSharedProcesses(t *testing.T) {
	const login = "/user.slice/user-1000.slice/session-3.scope"
	const ownScope = "/user.slice/user-1000.slice/user@1000.service/system.slice/run-1.scope"
	moved := marksFacts{HasMoved: 1}

	cases := []struct { // the PID is 100 plus the index
		name   string
		uid    uint32
		cgroup string
		facts  marksFacts
		want   string
	}{
		{"conmon", 0, "/machine.slice/libpod-conmon-1.scope", moved, api.SharedScope},
		{"its container", 33, "/machine.slice/libpod-1.scope/container", marksFacts{Parent: 100}, api.SharedScope},
		{"a worker there", 33, "/machine.slice/libpod-1.scope/container", marksFacts{Parent: 101}, api.SharedScope},
		{"a DNS server, seen from a container", 0, "/../../system.slice/run-1.scope", moved, api.SharedScope},
		{"sshfs", 0, login, marksFacts{ServesMount: 1, Sockets: [16]uint32{4: 77}}, api.SharedMount},
		{"its ssh", 0, login, marksFacts{InputPeer: 77}, api.SharedMount},

		{"a user who connects to that daemon", 1000, login, marksFacts{InputPeer: 77}, ""},
		{"sudo nohup", 0, login, marksFacts{}, ""},
		{"the same with a mark of an earlier release", 0, login, moved, ""},
		{"the same without PAM", 0, "/system.slice/ssh.service", moved, ""},
		{"the same with sshd in a scope", 0, "/system.slice/docker-1.scope", marksFacts{}, ""},
		{"a setuid program in a user's scope", 0, ownScope, moved, ""},
		{"a user whom a batch system has moved", 1000, "/system.slice/slurmstepd.scope/job_1", moved, ""},
	}

	var records []marksFacts
	for i, c := range cases {
		c.facts.Process = marksProcess{Login: 1, Pid: uint32(100 + i), Uid: c.uid}
		records = append(records, c.facts)
	}

	for i, p := range classify(records, func(pid int) string { return cases[pid-100].cgroup }) {
		if p.Shared != cases[i].want {
			t.Errorf("%s: %q, want %q", cases[i].name, p.Shared, cases[i].want)
		}
	}
}
