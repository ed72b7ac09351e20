// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A process can descend from a login and yet serve the whole host. Two kinds are recognized, with their descendants:
//
//   - Root's processes that have moved from their login into a scope of the system's service manager. Container
//     runtimes do that with their monitors and helpers. A login that begins in the system's slice has not moved.
//   - The daemons of file systems that root has mounted with FUSE. A process of root counts as the child of such a
//     daemon if its input comes from there through a socket. That finds the ssh of sshfs, whose parent is init.
//
// Only root can start either kind. The name of a program plays no part.

// classify decodes a survey, and finds the shared processes.
func classify(records []marksFacts, cgroupOf func(pid int) string) []Process {
	ofMounts := map[uint32]int{} // the PIDs of their daemons, by the inodes of their sockets
	for i := range records {
		for _, inode := range records[i].Sockets {
			if inode != 0 && records[i].ServesMount != 0 {
				ofMounts[inode] = int(records[i].Process.Pid)
			}
		}
	}

	all := make([]Process, len(records))
	for i := range records {
		facts := &records[i]
		p := facts.Process.decode()
		p.Parent = int(facts.Parent)
		p.Account = facts.LoginUid
		if p.Account == NoAccount && p.UID != 0 {
			p.Account = p.UID
		}

		switch {
		case p.Login == 0 || !p.Command:
		case facts.ServesMount != 0:
			p.Shared = api.SharedMount
		case p.UID == 0 && ofMounts[facts.InputPeer] != 0:
			p.Parent = ofMounts[facts.InputPeer]
		case p.UID == 0 && facts.HasMoved != 0:
			if p.Scope = systemScope(cgroupOf(p.PID)); p.Scope != "" {
				p.Shared = api.SharedScope
			}
		}
		all[i] = p
	}

	walkTrees(all, func(p *Process) bool { return p.Shared != "" }, func(p, root *Process) {
		if p.Login == root.Login && p.Command {
			p.Shared = root.Shared
			p.Scope = root.Scope
		}
	})
	return all
}

// cgroupOf returns the path of a process in the unified hierarchy, or "" if it has exited.
func cgroupOf(pid int) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	_, path, _ := strings.Cut("\n"+string(text), "\n0::")
	return strings.TrimSpace(path)
}

// systemScope returns the scope in the path of a cgroup, unless that is a user's. It also works for an agent in a
// container, where the path begins with "/..".
func systemScope(path string) string {
	units := strings.Split(path, "/")
	isScope := func(unit string) bool { return strings.HasSuffix(unit, ".scope") && unit != "init.scope" }

	i := slices.IndexFunc(units, isScope)
	if i < 0 || slices.Contains(units, "user.slice") {
		return ""
	}
	return units[i]
}

// walkTrees visits some processes and all their descendants, once each, with the nearest root above it.
func walkTrees(all []Process, isRoot func(*Process) bool, visit func(p, root *Process)) {
	var roots []*Process
	children := map[int][]*Process{}
	for i := range all {
		if p := &all[i]; isRoot(p) {
			roots = append(roots, p)
		} else {
			children[p.Parent] = append(children[p.Parent], p)
		}
	}

	for _, root := range roots {
		for queue := []*Process{root}; len(queue) > 0; queue = queue[1:] {
			p := queue[0]
			visit(p, root)
			queue = append(queue, children[p.PID]...)
			delete(children, p.PID) // a PID that is used again during a survey can make a cycle
		}
	}
}
