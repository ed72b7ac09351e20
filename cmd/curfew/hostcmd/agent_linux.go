// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// proxyVerb starts the unprivileged process. Only the agent runs it.
const proxyVerb = "agent-proxy"

// checkFlag makes curfew agent answer the check before an upgrade. Only the agent uses it.
const checkFlag = "check-upgrade"

// platformCmds returns the commands that only Linux has.
func (a *app) platformCmds() []*cobra.Command {
	return []*cobra.Command{
		a.newSetupCmd(), a.newAgentCmd(), a.newProxyCmd(), a.newReloadCmd(), a.newUpgradeCmd(), a.newNoteCmd(),
		a.newDoctorCmd(), a.newAuthorityCmd(), a.newConnectorCmd(), a.newKeepCmd(),
	}
}

func (a *app) newAgentCmd() *cobra.Command {
	var config, level, format, join, joinFile string
	var check bool
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run the agent",
		Long: `Run the agent in the foreground. Start it as root.

On SIGTERM, the agent waits up to the configured drain timeout for connections
to finish, then closes them. A second SIGTERM closes them immediately. After
changing the configuration, run curfew reload. After installing a new version,
run curfew upgrade.

With --join, the agent joins a cluster. Once it has joined, it ignores the
token.`,
		Example: `  curfew config check /etc/curfew/curfew.yaml && curfew agent
  curfew agent --config ./curfew.yaml --log-format text --log-level debug
  curfew agent --join-file /run/secrets/curfew-token`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if check {
				return agent.CheckUpgrade(agent.Options{ConfigPath: config}, c.InOrStdin(), c.OutOrStdout())
			}
			return withLog(level, format, func(log *slog.Logger) error {
				token, err := joinToken(join, joinFile)
				if err != nil {
					return err
				}
				// The agent handles signals itself: the first one drains.
				return agent.Run(context.WithoutCancel(c.Context()), agent.Options{
					ConfigPath: config, Join: token, Log: log.With("process", "enforcer"),
					ProxyArgs: []string{proxyVerb, "--log-level", level, "--log-format", format},
					CheckArgs: append(slices.Clone(os.Args[1:]), "--"+checkFlag), Interrupted: c.Context().Done(),
				})
			})
		},
	}
	cmd.Flags().StringVar(&config, "config", cli.DefaultConfig, "the configuration file")
	cmd.Flags().StringVar(&join, "join", os.Getenv("CURFEW_JOIN"), "join a cluster with this token (or set CURFEW_JOIN)")
	cmd.Flags().Lookup("join").DefValue = "" // the token is a secret
	cmd.Flags().StringVar(&joinFile, "join-file", "",
		"join a cluster with the token in this file, which keeps it out of the process list")
	cmd.Flags().BoolVar(&check, checkFlag, false, "respond to a running agent's check")
	cmd.Flags().Lookup(checkFlag).Hidden = true
	cmd.MarkFlagsMutuallyExclusive("join", "join-file")
	logFlags(cmd, &level, &format)
	return cmd
}

// joinToken returns the token of --join or --join-file, or "".
func joinToken(token, file string) (string, error) {
	if file == "" || agent.Resuming() { // the file may be gone
		return token, nil
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return "", cli.Hint(fmt.Errorf("--join-file: %w", err), "write the output of `curfew cluster token`"+phrase.There)
	}
	if content, err = textfile.DecodeKey(content); err != nil {
		return "", fmt.Errorf("--join-file: %s %w", file, err)
	}
	return strings.TrimSpace(string(content)), nil
}

func (a *app) newProxyCmd() *cobra.Command {
	var level, format string
	cmd := &cobra.Command{
		Use:     proxyVerb,
		Short:   "The agent's unprivileged process, started by the agent",
		Long:    "The agent's unprivileged process. It only works when started by the agent.",
		Example: `  curfew agent    # starts curfew agent-proxy`,
		Hidden:  true,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return withLog(level, format, func(log *slog.Logger) error {
				// A service manager sends signals to both processes. This one ignores them, because the privileged process
				// tells it to drain.
				err := agent.RunProxy(context.WithoutCancel(c.Context()), c.Root().Version, log.With("process", "proxy"))
				if err != nil {
					return &cli.Hinted{Err: err, Code: agent.ProxyExitCode(err)}
				}
				return nil
			})
		},
	}
	logFlags(cmd, &level, &format)
	return cmd
}

func (a *app) newNoteCmd() *cobra.Command {
	return &cobra.Command{
		Use:     cli.NoteVerb + " STATE",
		Short:   "Write a note from kill --local for the agent",
		Long:    "Write the note that kill --local leaves for the agent in its state directory.",
		Example: `  curfew kill --local --all    # runs it`,
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return terminator.NoteLocalKill(args[0], c.InOrStdin()) },
	}
}

func logFlags(cmd *cobra.Command, level, format *string) {
	cmd.Flags().StringVar(level, "log-level", "info", "debug, info, warn, or error")
	cmd.Flags().StringVar(format, "log-format", "json", "json or text")
}

// withLog calls f with a logger to standard error. The process does not depend on the reader of that.
func withLog(level, format string, f func(*slog.Logger) error) error {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return cli.Usage("--log-level %q: expected debug, info, warn, or error", level)
	}
	if format != "json" && format != "text" {
		return cli.Usage("--log-format %q: expected json or text", format)
	}
	signal.Ignore(syscall.SIGPIPE) // otherwise Go ends a program whose standard error has no reader
	return withLogBuffer(os.Stderr, func(w io.Writer) slog.Handler {
		options := &slog.HandlerOptions{Level: l}
		if format == "json" {
			return slog.NewJSONHandler(w, options)
		}
		return slog.NewTextHandler(w, options)
	}, f)
}
