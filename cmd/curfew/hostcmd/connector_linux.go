// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/connector"
)

func (a *app) newConnectorCmd() *cobra.Command {
	var cfg connector.Config
	var file, level, format string
	cmd := &cobra.Command{
		Use:   "connector",
		Short: "Let a cluster reach servers behind a firewall",
		Long: `Dial out to a cluster and connect its users to the allowed servers. This doesn't
require root or an open port, and it honors HTTPS_PROXY.
See docs/guides/connectors.md.`,
		Example: `  curfew connector --join curfew-connector-1.… --allow 127.0.0.1:22`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := completeConnector(&cfg, file); err != nil {
				return err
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
	flags.StringVar(&file, "config", "", "a YAML file with join, allow, and name")
	flags.StringVar(&cfg.Dir, "state", "", "the directory for the connector's key; defaults to ~/.config/curfew-connector")
	flags.StringVar(&cfg.Ready, "ready-listen", "",
		"a HOST:PORT where /readyz responds with 200 while the connector is connected")
	logFlags(cmd, &level, &format)
	cmd.AddCommand(a.newConnectorStatusCmd())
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

// completeConnector checks the flags, and adds the file and the defaults.
func completeConnector(cfg *connector.Config, path string) (err error) {
	for _, upstream := range cfg.Allow {
		if err := config.CheckConnectorUpstream(upstream); err != nil {
			return cli.Usage("--allow: %w", err)
		}
	}
	var file config.Connector
	if path != "" {
		if file, err = config.LoadConnector(path); err != nil {
			return err
		}
	}
	cfg.Token, cfg.Name = cmp.Or(cfg.Token, os.Getenv("CURFEW_JOIN"), file.Join), cmp.Or(cfg.Name, file.Name)
	cfg.Name = strings.ToLower(cfg.Name)
	cfg.Allow = append(cfg.Allow, file.Allow...)
	if len(cfg.Allow) == 0 {
		return cli.Usage("the connector isn't allowed to reach anything; " +
			"list its servers in its file or with a flag such as --allow 127.0.0.1:22")
	}
	if cfg.Dir == "" {
		home, err := os.UserConfigDir()
		if err != nil {
			return cli.Usage("use --state to specify a directory for the connector's key: %w", err)
		}
		cfg.Dir = filepath.Join(home, "curfew-connector")
	}
	return nil
}
