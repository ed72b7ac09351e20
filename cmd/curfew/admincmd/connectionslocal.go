// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// listLocal reads the kernel's map without the agent. It is nil if the platform does not support that: see kill_linux.go.
var listLocal func(localTarget) (api.KernelMap, error)

// listKernelMap prints the sessions in the kernel whose ID begins with prefix.
func (a *app) listKernelMap(target localTarget, prefix string) error {
	if listLocal == nil {
		return cli.Hint(errors.New("this system can't list connections without the agent"),
			"--local only works on Linux, so omit it")
	}
	m, err := listLocal(target)
	if err != nil {
		return err
	}

	if prefix != "" {
		m.Orphans = m.Orphans[:0]
		m.Sessions = slices.DeleteFunc(m.Sessions, func(s api.KernelSession) bool {
			return !strings.HasPrefix(s.ID.String(), strings.ToLower(prefix))
		})
	}

	if a.JSON() {
		return a.PrintJSON(m)
	}
	return printKernelMap(a.Out, m, time.Now())
}

func printKernelMap(out io.Writer, m api.KernelMap, now time.Time) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	total := 0
	printSockets := func(sockets []api.KernelSocket) {
		total += len(sockets)
		for _, s := range sockets {
			fmt.Fprintf(w, "  %s\tlocal %s\tremote %s\t%s\n", s.Leg, s.Local, s.Remote, s.State)
		}
	}

	for _, s := range m.Sessions {
		left := "passed"
		if s.Deadline.After(now) {
			left = "in " + display.Span(s.Deadline.Sub(now))
		}

		user := s.Subject
		if s.User != "" {
			user += " (signed in as " + s.User + ")"
		}

		// The proxy process writes the label, and strangers can choose their subject.
		fmt.Fprintf(w, "session %s for %s, deadline %s (%s)\n",
			s.ID.Short(), display.Clean(user), s.Deadline.Local().Format(time.DateTime), left)
		printSockets(s.Sockets)
	}
	if len(m.Orphans) > 0 {
		fmt.Fprintln(w, "sessions that have ended")
		printSockets(m.Orphans)
	}

	fmt.Fprintf(w, "The kernel has %s and %s.\n", listing.Count(len(m.Sessions), "session"), listing.Count(total, "socket"))
	return w.Flush()
}
