// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/authz/rulecheck"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// defaultConnectorConfig is the default path of a connector's configuration.
const defaultConnectorConfig = "/etc/curfew/connector.yaml"

func (a *app) newConfigCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Check the agent's configuration",
		Long:    "Work with the agent's configuration, which is described in\ndocs/reference/configuration.md.",
		Example: `  curfew config check /etc/curfew/curfew.yaml`,
		Args:    cli.NoSubcommand,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.AddCommand(a.newConfigCheckCmd())
	return cmd
}

func (a *app) newConfigCheckCmd() *cobra.Command {
	var noFiles, wait bool
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Report every problem in a configuration",
		Long: `Report every problem in a configuration, each with its line, its column, and a
hint. This compiles the policies, reads the files that the configuration refers
to, and checks its user and addresses on this host.

FILE can also be a connector's configuration. Without FILE, this checks
/etc/curfew/curfew.yaml, or /etc/curfew/connector.yaml if that's the only one.

The exit code is 0 if an agent would accept the file. The agent's stored state
isn't checked. See docs/reference/configuration.md.`,
		Example: `  curfew config check
  curfew config check --no-files curfew.yaml   # for another host`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path := cmp.Or(append(args, findConfig())...)
			if config.IsConnectorFile(path) {
				return a.checkConnectorFile(path)
			}

			hooks := configHooks(c.Context(), !noFiles)
			if wait {
				a.awaitAddresses(c.Context(), path)
				hooks.WasInUse = wasInUse()
			}
			return a.checkConfig(path, hooks)
		},
	}
	cmd.Flags().BoolVar(&noFiles, "no-files", false, "only check the text, not this host's files, users, or ports")
	cmd.Flags().BoolVar(&wait, "wait-for-addresses", false,
		"check before starting: wait up to a minute for missing addresses, and only warn about unsafe rules already in use")
	cmd.MarkFlagsMutuallyExclusive("no-files", "wait-for-addresses")
	return cmd
}

// awaitAddresses waits for the addresses of a configuration, unless that has a mistake which no wait can cure. The
// check afterwards reports everything.
func (a *app) awaitAddresses(ctx context.Context, path string) {
	hooks := configHooks(ctx, true)
	hooks.Credentials = config.ServiceCredentials
	hooks.Held = nil
	hooks.SkipLoopholes = true
	c, err := config.Load(path, hooks)
	if err != nil {
		return
	}

	c.AwaitAddresses(ctx, func(missing []netip.Addr) {
		fmt.Fprintf(a.Err, "waiting up to %.0f seconds for this host to get the addresses %v\n",
			config.AddressWait.Seconds(), missing)
	})
}

// wasInUse returns config.Hooks.WasInUse. It is nil on systems that run no agent: see config_linux.go.
var wasInUse = func() func(state string, part *config.Config) bool { return nil }

// findConfig returns the default configuration of this host.
func findConfig() string {
	_, agentErr := os.Stat(cli.DefaultConfig)
	_, connectorErr := os.Stat(defaultConnectorConfig)
	if errors.Is(agentErr, fs.ErrNotExist) && connectorErr == nil {
		return defaultConnectorConfig
	}
	return cli.DefaultConfig
}

// configHooks returns the checks of a configuration. With host, they include the files, the user and the ports of this host.
func configHooks(ctx context.Context, host bool) config.Hooks {
	hooks := config.Hooks{Rules: rulecheck.Rules{}, CheckMetadata: saml.CheckMetadata, SkipFiles: !host, CheckUser: host}
	if host {
		hooks.Held = func(socket string) ([]netip.AddrPort, bool) { return heldBy(ctx, socket) }
	}
	return hooks
}

// heldBy returns the addresses on which the agent with a control socket listens. Known is false if the agent does not answer.
func heldBy(ctx context.Context, socket string) (held []netip.AddrPort, known bool) {
	ctx, cancel := context.WithTimeout(ctx, cli.LocalAgentTimeout)
	defer cancel()
	st, err := control.NewClient(socket).Status(ctx)
	return st.Listen, err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func (a *app) checkConfig(path string, hooks config.Hooks) error {
	hooks.Credentials = config.ServiceCredentials
	hooks.Warn = func(p *config.Problem) { a.Warnf("%v", p) }
	c, err := config.Load(path, hooks)
	if err == nil {
		for _, s := range c.Services {
			for _, note := range s.Notes() {
				fmt.Fprintf(a.Err, "note: service %s: %s\n", s.Name, display.Clean(note))
			}
		}
	}
	return a.reportConfig(path, err, func() string {
		return listing.Count(len(c.Services), "service") + ", " + listing.Count(len(c.Providers), "provider")
	})
}

// checkConnectorFile accepts a file without servers, because flags can add them, but not one that has nothing to check.
func (a *app) checkConnectorFile(path string) error {
	const example = "list its servers, such as allow: [127.0.0.1:22]"

	c, err := config.LoadConnector(path)
	switch {
	case err != nil || len(c.Allow) > 0:
	case c.Join == "" && c.Name == "":
		err = config.Problems{{File: path, Message: "the file sets nothing, so the connector can't reach anything",
			Hint: example + ", and set join to its token"}}
	default:
		a.Warnf("with this file, the connector only starts with --allow; %s", example)
	}

	return a.reportConfig(path, err, func() string {
		return "a connector that can reach " + listing.Count(len(c.Allow), "server")
	})
}

// reportConfig prints the problems of a file, which are in err. Without any, it prints the summary.
func (a *app) reportConfig(path string, err error, summary func() string) error {
	var problems config.Problems
	if err != nil && !errors.As(err, &problems) {
		return err
	}
	if a.JSON() {
		if err := a.PrintJSON(append(config.Problems{}, problems...)); err != nil { // [] and not null if there are none
			return err
		}
	} else if err != nil {
		fmt.Fprintln(a.Err, display.CleanLines(err.Error()))
	} else {
		fmt.Fprintf(a.Out, "%s is valid: %s\n", path, summary())
	}
	if err != nil {
		return fmt.Errorf("%s has %s", path, listing.Count(len(problems), "problem"))
	}
	return nil
}
