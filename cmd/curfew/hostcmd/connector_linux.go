// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/connector"
)

func (a *app) newConnectorCmd() *cobra.Command {
	var cfg connector.Config
	var file, run, level, format string
	var requiresTracking bool
	cmd := &cobra.Command{
		Use:   "connector",
		Short: "Let a cluster reach servers behind a firewall",
		Long: `Dial out to a cluster and connect its users to the allowed servers. This doesn't
require root or an open port, and it honors HTTPS_PROXY.
See docs/guides/connectors.md.`,
		Example: `  curfew connector --join curfew-connector-1.… --allow 127.0.0.1:22`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			settings, err := connectorSettings(file, cfg.Allow, requiresTracking)
			if err != nil {
				return err
			}
			if err := completeConnector(&cfg, settings); err != nil {
				return err
			}
			if settings.Processes != config.ProcessesNever {
				cfg.Logins = hostlogins.NewClient(run, settings.Processes == config.ProcessesRequired)
			}

			return withLog(level, format, func(log *slog.Logger) error {
				cfg.Log = log
				cfg.Version = c.Root().Version
				return connector.Run(c.Context(), cfg)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&cfg.Token, "join", "", "the token, for the first start (or set CURFEW_JOIN)")
	flags.StringSliceVar(&cfg.Allow, "allow", nil, "a HOST:PORT or Unix socket that nodes are allowed to reach (repeatable)")
	flags.StringVar(&cfg.Name, "name", "", "the connector's name, if the token has a pattern; defaults to the hostname")
	flags.StringVar(&file, "config", "", "a YAML file with join, allow, name, and processes")
	flags.StringVar(&cfg.Dir, "state", "", "the directory for the connector's key; defaults to ~/.config/curfew-connector")
	flags.StringVar(&cfg.Ready, "ready-listen", "",
		"a HOST:PORT where /readyz responds with 200 while the connector is connected")
	flags.BoolVar(&requiresTracking, "processes", false, "refuse SSH logins whose processes can't be tracked")
	flags.StringVar(&run, "run", hostlogins.DefaultRun, "the directory with the socket of curfew connector processes")
	logFlags(cmd, &level, &format)
	cmd.AddCommand(a.newConnectorStatusCmd(), a.newConnectorProcessesCmd())
	return cmd
}

func (a *app) newConnectorStatusCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether this host's connector has joined a cluster",
		Long: `Show whether this host's connector has joined a cluster or needs a token. This
only reads its stored certificate. To see whether it's connected, run
curfew connectors on a node. The exit code is 0 in both cases.`,
		Example: `  sudo curfew connector status`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			m, err := connector.ReadMembership(dir)
			switch {
			case err != nil:
				return err
			case a.JSON():
				return a.PrintJSON(m)
			case !m.Joined:
				a.Say(dir + " has no valid certificate, so the connector needs a token")
			default:
				a.Say(strings.TrimSpace("joined as " + m.Name + " " + m.Labels.String()))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&dir, "state", "/var/lib/curfew-connector", "the directory that holds the connector's key")
	return cmd
}

// connectorSettings reads a connector's file, if there is one, and adds the flags --allow and --processes.
func connectorSettings(path string, allow []string, requiresTracking bool) (settings config.Connector, err error) {
	for _, upstream := range allow {
		if err := config.CheckConnectorUpstream(upstream); err != nil {
			return settings, cli.Usage("--allow: %w", err)
		}
	}
	if path != "" {
		if settings, err = config.LoadConnector(path); err != nil {
			return settings, err
		}
	}

	if requiresTracking {
		settings.Processes = config.ProcessesRequired
	}
	settings.Allow = slices.Concat(allow, settings.Allow)
	if len(settings.Allow) == 0 {
		return settings, cli.Usage("the connector isn't allowed to reach anything; " +
			"list its servers in its file or with a flag such as --allow 127.0.0.1:22")
	}
	return settings, nil
}

// completeConnector adds the settings and the defaults to the flags.
func completeConnector(cfg *connector.Config, settings config.Connector) error {
	cfg.Token = cmp.Or(cfg.Token, os.Getenv("CURFEW_JOIN"), settings.Join)
	cfg.Name = strings.ToLower(cmp.Or(cfg.Name, settings.Name))
	cfg.Allow = settings.Allow
	if cfg.Dir == "" {
		home, err := os.UserConfigDir()
		if err != nil {
			return cli.Usage("use --state to specify a directory for the connector's key: %w", err)
		}
		cfg.Dir = filepath.Join(home, "curfew-connector")
	}
	return nil
}
