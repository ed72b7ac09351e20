// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// noProcesses is the answer that leaves the setting "processes" out.
const noProcesses = "no"

const aboutProcesses = `Curfew can also end what people start through %s on this host, such as tmux or a job under nohup.
  end-on-kill       kills, locks and deactivations end it (recommended)
  end-with-session  so do timeouts and sign-outs
  no                it goes on after a kill
If people share a Unix account and its tmux server, the kill of one can end the panes of the others.
`

// offerProcesses asks for the setting "processes" of an sshd on this host. If it may not ask, it prints a note.
func (a *app) offerProcesses(ctx context.Context, f *firstService, in *bufio.Reader, ask bool) error {
	if f.processes != "" || f.protocol != config.ProtocolSSH || !isOnThisHost(f.upstream) {
		return nil
	}

	name := text.Clean(f.name)
	if !ask { // as a comment, because a script can write both streams of --dry-run into the file
		fmt.Fprintf(a.err, "# note: what people start through %s goes on after a kill; to end it, "+
			"add processes=end-on-kill to its --service\n", name)
		return nil
	}

	fmt.Fprintf(a.err, aboutProcesses, name)
	q := question{flag: "service", text: "End people's processes", answer: &f.processes, fallback: config.EndOnKill,
		check: func(_ context.Context, answer string) error { return checkProcessesAnswer(answer) }}
	return a.put(ctx, q, in, true)
}

func checkProcessesAnswer(answer string) error {
	if answer != config.EndOnKill && answer != config.EndWithSession && answer != noProcesses {
		return fmt.Errorf("%q: want %s, %s or %s", answer, config.EndOnKill, config.EndWithSession, noProcesses)
	}
	return nil
}

// processesYAML writes the setting "processes" of a service, if it has one.
func (f firstService) processesYAML(line func(format string, args ...any)) {
	if f.processes == "" || f.processes == noProcesses {
		return
	}

	line("    # A kill also ends what the person has started on this host. On a shared account, that")
	line("    # includes other people's panes in a tmux server that the person has started.")
	line("    processes: %s", f.processes)
}
