// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/cmd/curfew/hostcmd/serversetup"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newAuthorityCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "authority",
		Short: "Manage the service CAs that let Curfew log in to a server's accounts",
		Long: `Manage the service CA, which is the certificate authority that signs logins to a
service's accounts. Each service needs its own. See docs/guides/accounts.md.`,
		Example: `  sudo curfew authority create /etc/curfew/db.authority
  sudo curfew authority show db`,
		Args: cli.NoSubcommand,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.AddCommand(a.newAuthorityCreateCmd(), a.newAuthorityShowCmd())
	return cmd
}

func (a *app) newAuthorityCreateCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "create FILE",
		Short: "Create the CA file for a service's authority_file setting",
		Long: `Create a service CA, which consists of a private key and its certificate. Keep
the file secret, because it gives access to the service's accounts. This command
never overwrites a file.`,
		Example: `  sudo curfew authority create /etc/curfew/db.authority`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(_ *cobra.Command, args []string) error { return a.createAuthority(args[0]) },
	}
}

func (a *app) createAuthority(path string) error {
	content, err := authority.Create()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return cli.Hint(fmt.Errorf("%s already exists, and servers may trust it", path), "choose another name")
	} else if err != nil {
		return cli.HintNeedsRoot(err, "choose a file in a directory that exists and is writable")
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close(), atomicfile.SyncDir(filepath.Dir(path))); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	if a.JSON() {
		return a.PrintJSON(struct {
			File string `json:"file"`
		}{path})
	}
	const next = "Set it as a service's authority_file, then run: curfew authority show SERVICE"
	_, err = fmt.Fprintf(a.Out, "created %s\n%s\n", path, next)
	return err
}

func (a *app) newAuthorityShowCmd() *cobra.Command {
	var configPath string
	var server serversetup.Options
	cmd := &cobra.Command{
		Use:   "show SERVICE",
		Short: "Print what a service's server needs to trust its CA",
		Long: `Print the public part of a service's CA, along with the settings that make its
server accept the service's accounts by certificate only. The steps preserve the
server's other users and CAs. This command reads the configuration file, so it
works before a reload. It never prints secrets.`,
		Example: `  sudo curfew authority show db
  sudo curfew authority show db -o json | jq -r '.parts[0].content' > curfew-db.crt`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			hooks := configHooks(c.Context(), true)
			hooks.Held = nil
			hooks.SkipLoopholes = true
			hooks.Credentials = config.ServiceCredentials
			loaded, err := config.Load(configPath, hooks)
			if err != nil {
				return err
			}
			return a.showAuthority(loaded, args[0], server)
		},
	}
	cmd.Flags().StringVar(&configPath, "config", cli.DefaultConfig, "the configuration file")
	cmd.Flags().StringVar(&server.Path, "path", "",
		"the file on the server for the public part; defaults to one next to its settings")
	cmd.Flags().BoolVar(&server.PgBouncer, "pgbouncer", false, "print the steps for a PgBouncer upstream")
	return cmd
}

func (a *app) showAuthority(c *config.Config, name string, server serversetup.Options) error {
	found, served := c.FindService(name)
	if other := c.ServiceOf(servicename.KeyForConnectors(name)); found != nil && found.AuthorityFile == "" &&
		name == found.Name && other != nil {
		found = other // only that one can be meant
	}
	if found == nil || found.AuthorityFile == "" {
		return cli.Hint(fmt.Errorf("the configuration has no service %q with an authority_file", name),
			"add accounts and authority_file to the service, as shown in docs/guides/accounts.md")
	}
	service := *found
	if service.Connectors != nil {
		if dialout.CheckName(servicename.Host(served)) != nil {
			return cli.Hint(fmt.Errorf("each connector for %s has its own settings", service.Name),
				"add a connector's name, for example: curfew authority show %s", shell.Quote(service.Name+".web17"))
		}
		service = service.At(servicename.Host(served))
	}
	setup, err := serversetup.For(&service, server)
	if err != nil {
		return err
	}
	if a.JSON() {
		return a.PrintJSON(setup)
	}
	_, err = fmt.Fprint(a.Out, setup)
	return err
}
