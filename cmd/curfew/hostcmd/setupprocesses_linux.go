// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// noProcesses is another way to answer config.ProcessesNever.
const noProcesses = "no"

const aboutProcesses = `A kill also terminates any processes that users start through %s on this host, such as tmux or nohup jobs.
  end-on-kill       kills, locks, and deactivations terminate them (the default)
  end-with-session  timeouts and sign-outs also terminate them
  never             they keep running after a kill
If users share a Unix account and its tmux server, killing one user can close the other users' panes.
`

const aboutSharing = `A kill also stops any containers and FUSE mounts that the user started or restarted with sudo.
Curfew can leave them running and warn you instead, but an attacker with sudo could use that to stay on the host.
`

// offerProcesses asks for the settings "processes" and "spare_shared" of an sshd on this host, if it may ask.
func (a *app) offerProcesses(ctx context.Context, s *setup, f *firstService, in *bufio.Reader) error {
	if !s.asked || f.processes != "" || !f.isOwnSSH() {
		return nil
	}

	fmt.Fprintf(a.Err, aboutProcesses, display.Clean(f.name))
	q := question{flag: "service", text: "When to kill users' processes", answer: &f.processes, fallback: config.EndOnKill,
		check: func(_ context.Context, answer string) error { return checkProcessesAnswer(answer) }}
	if err := a.put(ctx, s, q, in, true); err != nil {
		return err
	}

	// Written out, the setting would stop the agent on a host that can't track processes. The default doesn't.
	if f.processes == config.EndOnKill {
		f.processes = ""
	}
	return a.offerSparing(ctx, s, f, in)
}

func (f firstService) isOwnSSH() bool {
	return f.protocol == config.ProtocolSSH && config.IsOnThisHost(f.upstream)
}

func (f firstService) declinesProcesses() bool {
	return f.processes == config.ProcessesNever || f.processes == noProcesses
}

func (a *app) offerSparing(ctx context.Context, s *setup, f *firstService, in *bufio.Reader) error {
	if f.declinesProcesses() || f.spareShared != "" {
		return nil
	}

	values := map[string]string{"yes": "true", "y": "true", "no": "false", "n": "false"}
	check := func(_ context.Context, answer string) error {
		f.spareShared = values[strings.ToLower(answer)]
		if f.spareShared == "" {
			return fmt.Errorf("%q: expected yes or no", answer)
		}
		return nil
	}

	fmt.Fprint(a.Err, aboutSharing)
	q := question{flag: "service", text: "Spare containers and mounts", answer: new(""), fallback: "no", check: check}
	return a.put(ctx, s, q, in, true)
}

func checkProcessesAnswer(answer string) error {
	if !slices.Contains([]string{config.EndOnKill, config.EndWithSession, config.ProcessesNever, noProcesses}, answer) {
		return fmt.Errorf("%q: expected %s, %s, or %s", answer, config.EndOnKill, config.EndWithSession, config.ProcessesNever)
	}
	return nil
}

// processesYAML writes the settings "processes" and "spare_shared" of a service, if it has them.
func (f firstService) processesYAML(line func(format string, args ...any)) {
	isTracked := !f.declinesProcesses() && (f.processes != "" || f.isOwnSSH())
	if isTracked {
		line("    # A kill also terminates any processes that the user started on this host. On a shared account,")
		line("    # that includes other users' panes in a tmux server that this user started.")
	}

	switch {
	case f.declinesProcesses():
		line("    processes: %s", config.ProcessesNever)
	case f.processes != "":
		line("    processes: %s", f.processes)
	case isTracked:
		line("    # To turn this off, set processes: %s.", config.ProcessesNever)
	}

	if isTracked || f.spareShared == "true" { // the check of the file says what is missing
		line("    # If true, a kill spares containers and FUSE mounts that the user started with sudo, and")
		line("    # warns you instead. An attacker with sudo could use that to stay on the host.")
		line("    spare_shared: %s", cmp.Or(f.spareShared, "false"))
	}
}
