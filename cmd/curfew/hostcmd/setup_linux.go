// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/net/proxyenv"
	"github.com/curfew-proxy/curfew/internal/util/shell"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// setup is what the command setup needs to know: from flags, or by asking.
type setup struct {
	url, issuer, clientID string
	discoveryURL          string // empty: the usual one
	secretFile            string
	secret                string // of the client; empty: a public client
	service               firstService
	allow                 string
	advice                openid.Advice // for the provider at issuer
	asked                 bool          // somebody has answered questions at a terminal

	more      []firstService // from further flags --service
	name      string         // of this node; empty: the host's
	token     string         // of a cluster to join
	advertise string         // with token: this host's address for the other nodes

	path          string // of the configuration
	force, dryRun bool
	offline       bool
}

// firstService is the value of --service.
type firstService struct {
	name, upstream, protocol, listen, host, local, processes, spareShared string

	tlsScheme string // the scheme, if upstream was given as a URL that asks for TLS
}

// setupResult is the JSON of setup.
type setupResult struct {
	Config            string `json:"config"`
	RedirectURL       string `json:"redirect_url"`
	BackChannelLogout string `json:"backchannel_logout_url"`
	Started           bool   `json:"started"`
	Profile           string `json:"profile"`
	// FrontChannelLogout is set if the provider reports logouts only through the browser.
	FrontChannelLogout string `json:"frontchannel_logout_url,omitempty"`
	// What to set at the provider.
	ForRefresh string `json:"for_refresh_tokens"`
	ForGroups  string `json:"for_groups"`
	// ScopesForGroups is a line for the configuration, if the provider may send groups only for a further scope.
	ScopesForGroups string `json:"scopes_for_groups,omitempty"`
}

func (a *app) newSetupCmd() *cobra.Command {
	var s setup
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Write this host's configuration and start the agent",
		Long: `Write this host's configuration and start the agent. The command asks for the
OpenID provider and the first service, or takes them from flags. It checks that
this host can reach both, tells you what to register with the provider, and
starts the systemd service. If a value is invalid, it asks again, and nothing is
written until everything is valid. If the service's address starts with https://
or rediss://, the agent connects to it over TLS.

Without a terminal, --issuer, --client-id, --service, and --allow are required.
The client secret is copied to a file next to the configuration that only root
can read.

With --join, this host joins a cluster instead. It doesn't need a provider,
because users sign in on another node. See docs/guides/cluster.md, and see
docs/guides/ssh.md for processes=.`,
		Example: `  sudo curfew setup
  sudo curfew setup --url https://curfew.example.com:8443 \
       --issuer https://login.example.com --client-id curfew --client-secret-file secret \
       --service name=db,upstream=10.0.0.5:5432,protocol=postgres \
       --allow '"dba" in identity.groups'
  sudo curfew setup --join curfew-join-1.… --allow '"ops" in identity.groups' \
       --service name=ssh,upstream=127.0.0.1:22,protocol=ssh`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("join") && s.token == "" {
				return cli.Usage("--join is empty; expected the output of `curfew cluster token`")
			}
			return a.setUp(c.Context(), &s)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&s.url, "url", "",
		"the URL that browsers and clients use to reach this host; defaults to https://HOSTNAME:8443")
	flags.StringVar(&s.issuer, "issuer", "", "the OpenID provider's issuer URL or discovery URL")
	flags.StringVar(&s.clientID, "client-id", "", "the client ID registered with the provider")
	flags.StringVar(&s.secretFile, "client-secret-file", "",
		"a file containing the client secret; omit it for a public client")
	flags.Var(serviceFlag{&s}, "service", "a service (repeatable): "+serviceSyntax)
	flags.StringVar(&s.token, "join", "", "join a cluster with this token; use - to read it from standard input")
	flags.StringVar(&s.name, "name", "", "this node's name; defaults to the hostname")
	for _, ofProvider := range providerFlags {
		cmd.MarkFlagsMutuallyExclusive("join", ofProvider)
	}
	flags.StringVar(&s.allow, "allow", "", "who can use the services, in CEL; true allows everyone who can sign in")
	flags.StringVar(&s.path, "config", cli.DefaultConfig, "the file to write")
	flags.BoolVar(&s.force, "force", false, "replace an existing configuration")
	flags.BoolVar(&s.dryRun, "dry-run", false, "print the configuration without changing anything")
	flags.BoolVar(&s.offline, "offline", false, "don't check that the provider and the service are reachable")
	return cmd
}

const serviceSyntax = "name=NAME,upstream=HOST:PORT[,protocol=PROTOCOL][,listen=IP:PORT][,host=WEB-HOST][,local=BOOL]" +
	"[,processes=WHEN][,spare_shared=BOOL]"

// serviceFlag implements pflag.Value. A further name begins a further service.
type serviceFlag struct{ *setup }

func (s serviceFlag) Set(value string) error {
	if s.service.name != "" && strings.Contains(","+value, ",name=") {
		s.more = append(s.more, firstService{})
	}
	f := &s.service
	if len(s.more) > 0 {
		f = &s.more[len(s.more)-1]
	}
	keys := map[string]*string{"name": &f.name, "upstream": &f.upstream, "protocol": &f.protocol, "listen": &f.listen,
		"host": &f.host, "local": &f.local, "processes": &f.processes, "spare_shared": &f.spareShared}
	for field := range strings.SplitSeq(value, ",") {
		key, text, _ := strings.Cut(field, "=")
		isBool := key == "local" || key == "spare_shared"
		if keys[key] == nil || text == "" || isBool && text != "true" && text != "false" {
			return fmt.Errorf("%q: expected %s", field, serviceSyntax)
		}
		if err := checkProcessesAnswer(text); key == "processes" && err != nil {
			return fmt.Errorf("processes=%w", err)
		}
		if key == "protocol" {
			text = strings.ToLower(text)
		}
		*keys[key] = text
	}
	return nil
}

func (serviceFlag) String() string { return "" }
func (serviceFlag) Type() string   { return "service" }

func (s *setup) services() []firstService { return append([]firstService{s.service}, s.more...) }

func (a *app) setUp(ctx context.Context, s *setup) error {
	if _, err := os.Stat(s.path); err == nil && !s.force && !s.dryRun {
		return cli.Hint(fmt.Errorf("%s already exists", s.path),
			"edit it and run `systemctl reload curfew`, or replace it with --force")
	}
	if s.secretFile != "" {
		secret, err := os.ReadFile(s.secretFile)
		if err != nil {
			return fmt.Errorf("--client-secret-file: %w", err)
		}
		if secret, err = textfile.DecodeKey(secret); err != nil {
			return fmt.Errorf("--client-secret-file: %s %w", s.secretFile, err)
		}
		if s.secret = string(bytes.TrimSpace(secret)); s.secret == "" {
			return fmt.Errorf("--client-secret-file: %s is empty", s.secretFile)
		}
	}
	if err := s.readToken(); err != nil {
		return err
	}
	for _, warning := range proxyenv.Sanitize() {
		a.Warnf("%s", warning)
	}
	in := bufio.NewReader(os.Stdin)
	if err := a.answer(ctx, s, in); err != nil {
		return err
	}

	hooks := configHooks(ctx, !s.dryRun)
	hooks.Warn = func(p *config.Problem) {
		p.File = s.path // not the staged copy
		a.Warnf("%s", p.Error())
	}

	if s.dryRun {
		_, err := fmt.Fprint(a.Out, s.yaml())
		return errors.Join(err, s.write(hooks, os.TempDir(), false))
	}
	if err := a.install(ctx, s, hooks, in); err != nil {
		return err
	}
	started, err := a.startService(ctx, s.path)
	if s.token != "" {
		return a.reportJoin(s, started, err)
	}
	if err != nil {
		return err
	}
	if err := a.printSetup(s, started); err != nil || !started || !s.asked || a.JSON() {
		return err
	}
	return a.offerTrial(ctx)
}

func (a *app) printSetup(s *setup, started bool) error {
	r := setupResult{Config: s.path, RedirectURL: s.redirectURL(), Started: started, Profile: s.advice.Profile,
		BackChannelLogout: s.url + "/backchannel-logout/" + providerName,
		ForRefresh:        s.advice.ForRefresh, ForGroups: s.advice.ForGroups, ScopesForGroups: s.advice.ScopesForGroups}
	if s.advice.FrontChannel {
		r.FrontChannelLogout = s.url + "/frontchannel-logout/" + providerName
	}
	if a.JSON() {
		return a.PrintJSON(r)
	}
	fmt.Fprintf(a.Out, "wrote %s\n\nRegister these with the provider (profile %s) for client %s:\n", s.path, r.Profile,
		s.clientID)
	line := func(name, value string) { fmt.Fprintf(a.Out, "  %-24s %s\n", name, value) }
	line("redirect URL", r.RedirectURL)
	if s.advice.BackChannel {
		line("back-channel logout URL", r.BackChannelLogout+" (if the provider has such a field)")
	} else if s.advice.FrontChannel {
		line("front-channel logout URL", r.FrontChannelLogout)
	}
	line("for refresh tokens", r.ForRefresh)
	line("for groups", r.ForGroups)
	if r.ScopesForGroups != "" {
		line("if no groups arrive", "set `"+r.ScopesForGroups+"` in "+s.path)
	}
	fmt.Fprint(a.Out, s.penaltySteps())
	if !started {
		fmt.Fprintf(a.Out, "\nStart the agent:\n  curfew agent --config %s\n", shell.Quote(s.path))
	}
	fmt.Fprintf(a.Out, "\nThen, on a user's computer:\n  curfew login %s\n  curfew up\n  curfew status\n",
		shell.Quote(loginAddress(s.url)))
	_, err := fmt.Fprint(a.Out,
		"\nTo check whether groups arrive and how soon a disabled user loses access:\n  sudo curfew doctor --sign-in\n")
	return err
}

// loginAddress returns the host and port of a checked URL. It includes the port even if that is 443.
func loginAddress(gateway string) string {
	u, _ := url.Parse(gateway)
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}

// offerTrial asks whether to run curfew doctor --sign-in. The setup has worked, whatever that finds.
func (a *app) offerTrial(ctx context.Context) error {
	fmt.Fprint(a.Err, "\nIf the client is registered, run that check now? [y/N]: ")
	answer, err := readLine(ctx, bufio.NewReader(os.Stdin), false)
	if err != nil || !strings.HasPrefix(strings.ToLower(answer), "y") {
		return nil
	}
	if err := a.trySignIn(ctx, providerName); err != nil {
		a.Report(err)
	}
	return nil
}
