// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/text"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newEventsCmd() *cobra.Command {
	var follow bool
	var since eventsSince
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Print events such as sign-ins, connections, terminations, and kills",
		Long: `Print recent events: sign-ins, connections, the reasons they were refused or
ended, and kills. The agent keeps its most recent events in memory. If this
command falls behind, it prints how many events it missed. With -o json, each
event is printed on one line.

--since accepts an event's sequence number, or a time in the same formats as
curfew audit.`,
		Example: `  curfew events --follow
  curfew events --follow -o json | jq 'select(.type == "connection-refused")'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			var from time.Time
			if since.time != "" {
				if from, err = a.parseSince(since.time); err != nil {
					return err
				}
			}
			print := a.printEvent
			if a.JSON() {
				enc := text.NewJSONEncoder(a.Out)
				enc.SetEscapeHTML(false)
				print = func(ev api.Event) error { return enc.Encode(ev) }
			}
			return a.client().Events(c.Context(), since.seq, follow, func(ev api.Event) error {
				if ev.Time.Before(from) {
					return nil
				}
				return print(ev)
			})
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing events until interrupted")
	cmd.Flags().Var(&since, "since", "only show events after this `time` or sequence number")
	return cmd
}

// printEvent prints an event on one line.
func (a *app) printEvent(ev api.Event) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %-20s", ev.Time.Local().Format("15:04:05.000"), ev.Type)
	fact := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, " %s=%s", name, display.Clean(value))
		}
	}
	if !ev.Session.IsZero() {
		fact("session", ev.Session.Short())
	}
	fact("who", ev.User().Label())
	fact("service", ev.Service)
	if ev.Source.IsValid() {
		fact("from", ev.Source.String())
	}
	fact("reason", string(ev.Reason))
	fact("by", ev.By)
	fact("decision", ev.Decision)
	if ev.Lost > 0 {
		fmt.Fprintf(&b, " %d events were missed", ev.Lost)
	}
	// The text of an error can begin with the reason.
	if detail := strings.TrimPrefix(strings.TrimPrefix(ev.Detail, string(ev.Reason)), ": "); detail != "" {
		b.WriteString(" " + display.Clean(detail))
	}
	_, err := fmt.Fprintln(a.Out, b.String())
	return err
}
