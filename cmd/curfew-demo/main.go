// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Command curfew-demo shows Curfew in action on this machine, in under a minute.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := newCommand().ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func newCommand() *cobra.Command {
	var c Config
	var output string
	cmd := &cobra.Command{
		Use:   "curfew-demo",
		Short: "See Curfew in action on this machine, in under a minute",
		Long: `See Curfew in action on this machine, in under a minute.

The demo starts an OpenID provider, a web application, a TCP service, and real
agents. In the first round, a user's session expires: her websocket receives a
close reason, her streams close, and no data sent after the deadline arrives.
The second round does the same with the agent's proxy process frozen. In the
third, three agents form a cluster, and running curfew kill on one node closes
her connections on all three.

Kernel enforcement requires root, with permission to load BPF programs and
create cgroups. If that's not available (in a container, for example), the demo
runs its agents with enforcement: userspace, skips the second round, and tells
you so.

The demo uses only loopback and its own network namespaces, and cleans up when
it's done. It fails if any of Curfew's guarantees doesn't hold.`,
		Example: `  sudo curfew-demo
  sudo curfew-demo --streams 500
  sudo curfew-demo --keep`,
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true, // main prints them
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if c.Program == "" {
				if c.Program, err = findCurfew(); err != nil {
					return err
				}
			}
			return run(cmd.Context(), c, output, cmd.OutOrStdout())
		},
	}
	cmd.AddCommand(newServeCommand(), newBrowserCommand())
	cmd.Flags().IntVar(&c.Streams, "streams", 50, "number of streams in each round")
	cmd.Flags().DurationVar(&c.Session, "session", 0, "how long a session lasts (default 6s)")
	cmd.Flags().BoolVar(&c.Keep, "keep", false, "leave everything running afterward so you can experiment")
	cmd.Flags().StringVar(&c.Program, "curfew", "", "path to the curfew program (default: next to this program, or in PATH)")
	cmd.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	cli.ExtendDurations(cmd)
	return cmd
}

func newServeCommand() *cobra.Command {
	var c ServeConfig
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run an OpenID provider and a service for trying out an installed agent",
		Long: `Run an OpenID provider and a service on loopback, so you can try out an agent
that's installed on this machine. The provider has one user, alice, and doesn't
ask for a password. The service sends the current time every second. See
docs/guides/first-kill.md for a walkthrough.`,
		Example: `  curfew-demo serve`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.OutOrStdout()
			return Serve(cmd.Context(), c)
		},
	}
	cmd.Flags().StringVar(&c.Provider, "provider", "127.0.0.1:9000", "the provider's address")
	cmd.Flags().StringVar(&c.Clock, "service", "127.0.0.1:9001", "the service's address")
	cmd.Flags().StringVar(&c.RedirectURL, "redirect-url", "https://localhost:8443/callback/sso", "the agent's redirect URL")
	return cmd
}

func newBrowserCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "browser URL",
		Short: "Sign in as alice with the curfew-demo serve provider, without a browser",
		Long: "Sign in as alice with the provider that curfew-demo serve runs. " +
			"Use this in\nplace of a browser for curfew login.",
		Example: `  BROWSER="curfew-demo browser" curfew login localhost:8443`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return Browse(cmd.Context(), args[0]) },
	}
}

// findCurfew returns the path of the curfew program.
func findCurfew() (string, error) {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "curfew")
		if _, err := os.Stat(beside); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("curfew")
	if err != nil {
		return "", errors.New("can't find curfew next to this program or in PATH; specify it with --curfew")
	}
	return filepath.Abs(path)
}

func run(ctx context.Context, c Config, output string, out io.Writer) error {
	switch output {
	case "text":
		c.Out = out
		_, err := runDemo(ctx, c)
		return err
	case "json":
		c.Out = io.Discard
		results, err := runDemo(ctx, c)
		if len(results) == 0 {
			return err
		}
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		return errors.Join(encoder.Encode(results), err)
	}
	return fmt.Errorf("--output %q: expected text or json", output)
}
