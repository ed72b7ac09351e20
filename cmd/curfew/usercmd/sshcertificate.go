// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newSSHCertificateCmd() *cobra.Command {
	var host, storedFor, account string
	var match, login, onlyLogin, prepare, cached bool
	cmd := &cobra.Command{
		Use:   "ssh-certificate SERVICE",
		Short: "Get the certificate that ssh uses to log in to a service",
		Long: `Get a certificate that lets your session's key log in to an SSH service, either
as any account you're allowed to use or as a single account. The certificate is
valid for two minutes, but connections stay open after it expires. You rarely
need this command: after curfew ssh-config --install, ssh runs it before each
connection. If you lose access to an account in the certificate, every
connection that could have used that account is closed.

The exit code is 1 if the service has no accounts, which makes ssh fall back to
your own keys. It's 4 if your session has ended.`,
		Example: `  curfew ssh-certificate prod
  ssh-keygen -L -f "$(curfew ssh-certificate prod -o json | jq -r .certificate_file)"`,
		Args: oneService,
		RunE: func(c *cobra.Command, args []string) error {
			name := strings.ToLower(args[0])
			switch {
			case onlyLogin:
				return a.signInForSSH(c.Context(), host, name)
			case c.Flags().Changed("stored-for"):
				return a.checkStoredCertificate(host, name, storedFor)
			case c.Flags().Changed("account") && account == "":
				return cli.Usage("--account is empty: specify one of the accounts that curfew status shows")
			case cached && prepare && len(a.storedSSHAccounts(host, name)) > 0:
				return nil
			case prepare:
				return a.prepareSSHLogin(c.Context(), host, name, login)
			case cached && match && account != "":
				return a.prepareAndCertify(c.Context(), host, name, account, login)
			case cached:
				return cli.Usage("--cached requires --prepare, or --match and --account")
			case login && account != "":
				return cli.Usage("with --account, --login requires --cached")
			case match && account != "":
				return a.certifyRemoteUser(c.Context(), host, name, account)
			case match:
				return a.sshCertificateForMatch(c.Context(), host, name, login)
			case login:
				return cli.Usage("--login requires --match or --prepare")
			}
			return a.sshCertificate(c.Context(), host, name, account)
		},
	}
	agentFlag(cmd, &host)
	cmd.Flags().BoolVar(&match, "match", false, "for ssh's Match exec: print only errors")
	cmd.Flags().BoolVar(&login, "login", false, "with --match or --prepare: sign in if necessary, when run in a terminal")
	cmd.Flags().BoolVar(&onlyLogin, "only-login", false,
		"for ssh's Match exec: only sign in if necessary, when run in a terminal")
	cmd.Flags().StringVar(&account, "account", "", "request a certificate for only this account; with --match, use UID:USER")
	cmd.Flags().BoolVar(&prepare, "prepare", false, "for ssh's Match exec: only look up your accounts")
	cmd.Flags().BoolVar(&cached, "cached", false,
		"for ssh's Match exec: --prepare uses the stored accounts, and --account looks them up")
	cmd.Flags().StringVar(&storedFor, "stored-for", "",
		"for ssh's Match exec: only check that the stored certificate is for `UID:USER`")
	cmd.MarkFlagsMutuallyExclusive("account", "prepare", "stored-for", "only-login")
	return cmd
}

// sshCertificateReport is the JSON of ssh-certificate. Without accounts, it has only the service.
type sshCertificateReport struct {
	Service string `json:"service"`
	*api.SSHCertificate
	CertificateFile string `json:"certificate_file,omitempty"`
	IdentityFile    string `json:"identity_file,omitempty"`
}

func (a *app) sshCertificate(ctx context.Context, host, service, account string) error {
	agent, err := a.UserAgent(ctx, host)
	if err != nil {
		return err
	}
	tunnel, err := client.OpenTunnel(ctx, agent, service, io.Discard)
	if err != nil {
		return withExitCode(err)
	}

	var cert api.SSHCertificate
	report := sshCertificateReport{service, &cert, agent.Store.SSHCertificatePath(service), agent.Store.SSHKeyPath(service)}
	if account == "" {
		cert, err = tunnel.SSHCertificate(ctx, service)
	} else {
		cert, err = agent.SSHCertificateAs(ctx, service, service, account)
		report.CertificateFile = agent.Store.SSHAccountCertificatePath(service, account)
	}

	line := fmt.Sprintf("the certificate for %s is in %s", strings.Join(cert.Accounts, ", "), report.CertificateFile)
	var result error
	if errors.Is(err, client.ErrNoAccounts) {
		report, result = sshCertificateReport{Service: service}, cli.ErrQuiet
		line = service + " has no accounts, so ssh will use your own keys"
	} else if err != nil {
		return withExitCode(err)
	}
	if a.JSON() {
		err = a.PrintJSON(report)
	} else {
		_, err = fmt.Fprintln(a.Out, display.Clean(line))
	}
	return cmp.Or(err, result)
}
