// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// This file has the commands of ssh's Match exec. They take a host name from ssh, as the ProxyCommand does. That runs
// afterwards and reports all that keeps the user from the service, so they print only the errors of a certificate.

// agentForMatch returns the agent and the service of a host, or cli.ErrQuiet.
func (a *app) agentForMatch(ctx context.Context, agentFlag, host string) (*client.Agent, string, error) {
	target, service, err := a.sshTarget(agentFlag, host)
	if err != nil || target != agentFlag { // the files in this Match block are not those of the other agent
		return nil, "", cli.ErrQuiet
	}
	agent, err := a.UserAgent(ctx, target)
	if err != nil {
		return nil, "", cli.ErrQuiet
	}
	return agent, service, nil
}

// signInProbeTimeout is how long ssh waits to learn whether the user has to sign in.
const signInProbeTimeout = 2 * time.Second

// signInForSSH is the only command for a host without accounts. Its Match block is empty, so it just has to finish.
func (a *app) signInForSSH(ctx context.Context, agentFlag, host string) error {
	if !client.InForeground() { // nobody could sign in, so a script needn't wait for the agent twice
		return nil
	}

	// ssh may not need the agent at all, as when it shares a connection. If it does, the ProxyCommand waits for it.
	probeCtx, cancel := context.WithTimeout(ctx, signInProbeTimeout)
	defer cancel()

	agent, service, err := a.agentForMatch(probeCtx, agentFlag, host)
	if err != nil {
		return err
	}
	_, refusal := client.OpenTunnel(probeCtx, agent, service, io.Discard)
	if refusal == nil || probeCtx.Err() != nil {
		return nil
	}

	if _, err := client.ReopenTunnelAtTerminal(ctx, agent, service, refusal); err != nil {
		return withExitCode(errors.Join(cli.ErrQuiet, err))
	}
	return nil
}

// prepareSSHLogin is the first command. It stores the user's accounts at a host, and fails if there are none. ssh then
// knows the remote user, which can be the default account.
func (a *app) prepareSSHLogin(ctx context.Context, agentFlag, host string, login bool) error {
	agent, service, err := a.agentForMatch(ctx, agentFlag, host)
	if err != nil {
		return err
	}

	tunnel, err := client.OpenTunnelAtTerminal(ctx, agent, service, login)
	if err != nil || len(tunnel.Accounts()) == 0 {
		_ = agent.Store.SetSSHAccounts(host, nil) // at worst, the second command asks the agent in vain
		return withExitCode(errors.Join(cli.ErrQuiet, err))
	}

	// For an account that needs a grant, the agent's refusal says how to get that.
	return agent.Store.SetSSHAccounts(host, slices.Concat(tunnel.Accounts(), tunnel.AccountsWithGrant()))
}

// certifyRemoteUser is the second command. It gets a certificate if the remote user is one of the stored accounts. For
// the form of remote, see remoteUserTokens.
func (a *app) certifyRemoteUser(ctx context.Context, agentFlag, host, remote string) error {
	uid, name, ok := strings.Cut(remote, ":")
	if !ok {
		return cli.Usage("with --match, --account must be UID:USER, such as 1000:deploy")
	}
	accounts := a.accountsToCertify(agentFlag, host, uid, name)
	if len(accounts) == 0 {
		return cli.ErrQuiet
	}
	agent, service, err := a.agentForMatch(ctx, agentFlag, host)
	if err != nil {
		return err
	}

	for _, account := range accounts {
		if _, err = agent.SSHCertificateAs(ctx, service, host, account); err != nil {
			break
		}
	}
	if errors.Is(err, client.ErrNoAccounts) {
		return cli.ErrQuiet
	}
	return withExitCode(err)
}

// prepareAndCertify is the second command if the first has taken the stored accounts. It does the work of both at the
// same time, which saves three round trips. After a sign-in or a change of the accounts, it certifies again.
func (a *app) prepareAndCertify(ctx context.Context, agentFlag, host, remote string, login bool) error {
	stored := a.storedSSHAccounts(agentFlag, host)
	if stored != nil && len(stored) == 0 { // so the first command has just looked them up
		return cli.ErrQuiet
	}
	agent, service, err := a.agentForMatch(ctx, agentFlag, host)
	if err != nil {
		return err
	}

	certify := func() error { return a.certifyRemoteUser(ctx, agentFlag, host, remote) }
	wait := agent.AskEarly(service, certify)
	refusal := a.prepareSSHLogin(ctx, agentFlag, host, login)
	holds, err := wait()

	switch {
	case refusal != nil:
		return refusal
	case holds && !errors.Is(err, cli.ErrQuiet) && slices.Equal(stored, agent.Store.SSHAccounts(host)):
		return err
	}
	return certify()
}

// accountsToCertify returns the stored accounts of a host under which ssh may log in. The empty name stands for all.
func (a *app) accountsToCertify(agentFlag, host, uid, remote string) []string {
	stored := a.storedSSHAccounts(agentFlag, host)
	if uid == unknownUID && len(stored) > 0 {
		return []string{""} // the program chooses its user later
	}

	wanted := append(a.laterRemoteUsers(agentFlag, host, remote, stored), remote)
	return slices.DeleteFunc(stored, func(account string) bool { return !slices.Contains(wanted, account) })
}

// laterRemoteUsers returns the users that ssh may choose after it has run the command. Until it reads a User in
// the settings below Curfew's, it has the local user's name for the remote one.
//
// "Match final" would know the user. But it makes ssh read all settings twice, which changes them for other hosts, too.
func (a *app) laterRemoteUsers(agentFlag, host, remote string, accounts []string) []string {
	local, err := user.Current()
	if err != nil || !strings.HasSuffix(`\`+strings.ToLower(local.Username), `\`+strings.ToLower(remote)) {
		return nil // Windows has DOMAIN\NAME
	}
	cfg, err := a.ClientConfig(cmp.Or(agentFlag, os.Getenv(cli.AgentEnv)))
	if err != nil {
		return nil
	}

	longName := host + "." + cfg.Agent.Label()
	if slices.Contains(accounts, remote) { // Curfew's block applies anyway, so a wrong guess turns off no key
		return allSSHSettings().Users(host, longName)
	}
	return allSSHSettings().LaterUsers(host, longName)
}

// sshCertificateForMatch is the first command in the settings of earlier releases. It certifies all accounts.
func (a *app) sshCertificateForMatch(ctx context.Context, agentFlag, host string, login bool) error {
	agent, service, err := a.agentForMatch(ctx, agentFlag, host)
	if err != nil {
		return err
	}
	tunnel, err := client.OpenTunnelAtTerminal(ctx, agent, service, login)
	if err != nil {
		return withExitCode(errors.Join(cli.ErrQuiet, err))
	}
	_, err = tunnel.SSHCertificate(ctx, host)
	if errors.Is(err, client.ErrNoAccounts) {
		return cli.ErrQuiet
	}
	return withExitCode(err)
}

// storedSSHAccounts returns nil if the accounts at a host are unknown.
func (a *app) storedSSHAccounts(agentFlag, host string) []string {
	if target, _, err := a.sshTarget(agentFlag, host); err != nil || target != agentFlag { // as in agentForMatch
		return nil
	}

	cfg, err := a.ClientConfig(cmp.Or(agentFlag, os.Getenv(cli.AgentEnv)))
	if err != nil {
		return nil // the ProxyCommand reports it
	}
	return client.OpenStore(cfg.Home, cfg.Agent).SSHAccounts(host)
}

// checkStoredCertificate returns cli.ErrQuiet unless the remote user is among the stored accounts of a host. It asks no
// agent. For the form of remote, see remoteUserTokens.
func (a *app) checkStoredCertificate(agentFlag, host, remote string) error {
	uid, user, ok := strings.Cut(remote, ":")
	if !ok {
		return cli.Usage("--stored-for must be UID:USER, such as 1000:deploy")
	}

	if len(a.accountsToCertify(agentFlag, host, uid, user)) > 0 {
		return nil
	}
	return cli.ErrQuiet
}
