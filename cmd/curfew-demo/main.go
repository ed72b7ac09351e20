// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Command curfew-demo shows on this machine what Curfew does, in under a minute.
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
		Short: "See on this machine what Curfew does, in under a minute",
		Long: `See on this machine what Curfew does, in under a minute.

The demo starts an OpenID provider, a web application, a TCP service and real agents.
In the first round, a user's session reaches its deadline: her websocket gets a close
reason, her streams end, and no data that is sent afterwards arrives. The second round
repeats that with the agent's proxy process stopped. In the third, three agents form a
cluster, and curfew kill on one node ends her connections through all three.

The kernel's part needs root with the right to load BPF programs and to make cgroups.
Without that, as in a container, the demo runs its agents with enforcement: userspace,
leaves out the second round, and says so.

The demo uses only loopback and network namespaces of its own, and removes everything at
the end. It fails if a promise is broken.`,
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
	cmd.Flags().IntVar(&c.Streams, "streams", 50, "streams in each round")
	cmd.Flags().DurationVar(&c.Session, "session", 0, "how long a session lasts (default 6s)")
	cmd.Flags().BoolVar(&c.Keep, "keep", false, "leave everything running afterwards, to try things by hand")
	cmd.Flags().StringVar(&c.Program, "curfew", "", "the curfew program (default: the one beside this program, or in PATH)")
	cmd.Flags().StringVarP(&output, "output", "o", "text", "how to print: text or json")
	cli.ExtendDurations(cmd)
	return cmd
}

func newServeCommand() *cobra.Command {
	var c ServeConfig
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run an OpenID provider and a service to try an installed agent with",
		Long: `Run an OpenID provider and a service on loopback, to try an agent that is installed on this
machine. The provider has one user, alice, and asks for no password. The service sends the
time every second. docs/guides/first-kill.md shows how to use them.`,
		Example: `  curfew-demo serve`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.OutOrStdout()
			return Serve(cmd.Context(), c)
		},
	}
	cmd.Flags().StringVar(&c.Provider, "provider", "127.0.0.1:9000", "the address of the provider")
	cmd.Flags().StringVar(&c.Clock, "service", "127.0.0.1:9001", "the address of the service")
	cmd.Flags().StringVar(&c.RedirectURL, "redirect-url", "https://localhost:8443/callback/sso", "the redirect URL of the agent")
	return cmd
}

func newBrowserCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "browser URL",
		Short:   "Sign in as alice at the provider of curfew-demo serve, without a browser",
		Long:    "Sign in as alice at the provider of curfew-demo serve. It replaces the browser of curfew login.",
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
		return "", errors.New("the curfew program is not beside this one and not in PATH; name it with --curfew")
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
	return fmt.Errorf("--output %q: want text or json", output)
}
