// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"strings"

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

const aboutSharing = `A kill also ends the containers and FUSE mounts that the person has started or restarted with sudo.
Curfew can spare those, and warn of them. The price: a thief with sudo can use that to stay on the host.
`

// offerProcesses asks for the settings "processes" and "spare_shared" of an sshd on this host. If it may not ask, it
// prints a note.
func (a *app) offerProcesses(ctx context.Context, s *setup, f *firstService, in *bufio.Reader) error {
	if f.processes != "" || f.protocol != config.ProtocolSSH || !isOnThisHost(f.upstream) {
		return nil
	}

	name := text.Clean(f.name)
	if !s.asked { // as a comment, because a script can write both streams of --dry-run into the file
		fmt.Fprintf(a.Err, "# note: what people start through %s goes on after a kill; to end it, "+
			"add processes=end-on-kill to its --service\n", name)
		return nil
	}

	fmt.Fprintf(a.Err, aboutProcesses, name)
	q := question{flag: "service", text: "End people's processes", answer: &f.processes, fallback: config.EndOnKill,
		check: func(_ context.Context, answer string) error { return checkProcessesAnswer(answer) }}
	if err := a.put(ctx, s, q, in, true); err != nil {
		return err
	}
	return a.offerSparing(ctx, s, f, in)
}

func (a *app) offerSparing(ctx context.Context, s *setup, f *firstService, in *bufio.Reader) error {
	if f.processes == noProcesses || f.spareShared != "" {
		return nil
	}

	values := map[string]string{"yes": "true", "y": "true", "no": "false", "n": "false"}
	check := func(_ context.Context, answer string) error {
		f.spareShared = values[strings.ToLower(answer)]
		if f.spareShared == "" {
			return fmt.Errorf("%q: want yes or no", answer)
		}
		return nil
	}

	fmt.Fprint(a.Err, aboutSharing)
	q := question{flag: "service", text: "Spare containers and mounts", answer: new(""), fallback: "no", check: check}
	return a.put(ctx, s, q, in, true)
}

func checkProcessesAnswer(answer string) error {
	if answer != config.EndOnKill && answer != config.EndWithSession && answer != noProcesses {
		return fmt.Errorf("%q: want %s, %s or %s", answer, config.EndOnKill, config.EndWithSession, noProcesses)
	}
	return nil
}

// processesYAML writes the settings "processes" and "spare_shared" of a service, if it has them.
func (f firstService) processesYAML(line func(format string, args ...any)) {
	isTracked := f.processes != "" && f.processes != noProcesses
	if isTracked {
		line("    # A kill also ends what the person has started on this host. On a shared account, that")
		line("    # includes other people's panes in a tmux server that the person has started.")
		line("    processes: %s", f.processes)
	}

	if isTracked || f.spareShared == "true" { // the check of the file says what is missing
		line("    # With true, a kill spares the containers and FUSE mounts that the person has started")
		line("    # with sudo, and warns of them. A thief with sudo can use that to stay on the host.")
		line("    spare_shared: %s", cmp.Or(f.spareShared, "false"))
	}
}
