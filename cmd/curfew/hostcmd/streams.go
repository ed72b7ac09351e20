// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newStreamsCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "streams",
		Short: "Manage security event streams",
		Long: `Manage the streams that transmitters use to send security events to this agent
(OpenID Shared Signals). NAME is the transmitter's name in the configuration.
The agent sends each request using the credentials from that configuration.`,
		Example: `  curfew streams create corp`,
		Args:    cli.NoSubcommand,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.AddCommand(
		a.streamsCmd(api.StreamsList, "list NAME", "List the streams that a transmitter has for this agent", `  curfew streams list corp`),
		a.streamsCmd(api.StreamsCreate, "create NAME",
			"Ask a transmitter to send its events to this agent", `  curfew streams create corp
  curfew streams create corp --poll    # if it can't reach this agent`),
		a.streamsCmd(api.StreamsUpdate, "update NAME STREAM", "Update a stream to match the current "+
			"configuration", "  curfew streams update corp f67e39a0a4d3    # after changing its token"),
		a.streamsCmd(api.StreamsAdd, "add NAME STREAM SUBJECT",
			"Ask a transmitter to send events about a subject", `  curfew streams add corp f67e39a0a4d3 alice@example.com
  curfew streams add corp f67e39a0a4d3 '{"format":"iss_sub","iss":"https://idp.example.com","sub":"00u1a2b3"}'`),
		a.streamsCmd(api.StreamsRemove, "remove NAME STREAM SUBJECT", "Ask a transmitter to stop sending events "+
			"about a subject", `  curfew streams remove corp f67e39a0a4d3 alice@example.com`),
		a.streamsCmd(api.StreamsVerify, "verify NAME STREAM",
			"Ask a transmitter to send a test event, and wait for it", `  curfew streams verify corp f67e39a0a4d3`),
		a.streamsCmd(api.StreamsEnable, "enable NAME STREAM", "Resume a stream", `  curfew streams enable corp f67e39a0a4d3`),
		a.streamsCmd(api.StreamsPause, "pause NAME STREAM", "Pause a stream, so the transmitter holds its "+
			"events for later", `  curfew streams pause corp f67e39a0a4d3 --reason maintenance`),
		a.streamsCmd(api.StreamsDisable, "disable NAME STREAM",
			"Disable a stream, so the transmitter drops its events", `  curfew streams disable corp f67e39a0a4d3`),
		a.streamsCmd(api.StreamsDelete, "delete NAME STREAM", "Delete a stream", `  curfew streams delete corp f67e39a0a4d3`),
	)
	return cmd
}

func (a *app) streamsCmd(do, use, short, example string) *cobra.Command {
	req := api.StreamsRequest{Do: do}
	cmd := &cobra.Command{
		Use: use, Short: short, Example: example, Args: cobra.ExactArgs(len(strings.Fields(use)) - 1),
		Long: short + ".",
		RunE: func(c *cobra.Command, args []string) error {
			if req.Transmitter = args[0]; len(args) > 1 {
				req.Stream = args[1]
			}
			if len(args) > 2 {
				if req.Subject = subjectOf(args[2]); !json.Valid(req.Subject) {
					return cli.Usage("the subject starts with { but isn't valid JSON")
				}
			}
			list, err := a.LocalClient().Streams(c.Context(), req)
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(list)
			}
			return a.printStreams(req, list)
		},
	}
	switch do {
	case api.StreamsCreate, api.StreamsUpdate:
		cmd.Flags().BoolVar(&req.Poll, "poll", false, "poll for events instead of having them pushed")
		cmd.Flags().StringVar(&req.Description, "description", "", "a description for the transmitter to display")
	case api.StreamsEnable, api.StreamsPause, api.StreamsDisable:
		cmd.Flags().StringVar(&req.Reason, "reason", "", "a reason to send to the transmitter")
	}
	return cmd
}

// subjectOf returns the subject identifier (RFC 9493) for an e-mail address. It returns other identifiers, in JSON, unchanged.
func subjectOf(text string) json.RawMessage {
	if strings.HasPrefix(text, "{") {
		return json.RawMessage(text)
	}
	b, _ := json.Marshal(map[string]string{"format": "email", "email": text}) // strings: cannot fail
	return b
}

func (a *app) printStreams(req api.StreamsRequest, list []api.StreamInfo) error {
	switch {
	case req.Do == api.StreamsDelete:
		fmt.Fprintln(a.Out, "the stream was deleted")
	case req.Do == api.StreamsVerify:
		fmt.Fprintln(a.Out, "the test event arrived")
	case len(list) == 0:
		fmt.Fprintln(a.Out, "no streams")
	}
	for _, s := range list {
		fmt.Fprintf(a.Out, "%s  %s to %s  %s\n", display.Clean(s.ID), s.Delivery, display.Clean(s.Endpoint), display.Clean(s.Status))
		for _, e := range s.Events {
			fmt.Fprintf(a.Out, "    %s\n", display.Clean(e))
		}
		if s.Hint != "" {
			fmt.Fprintln(a.Out, "hint:", display.Clean(a.Aim(s.Hint)))
		}
	}
	return nil
}
