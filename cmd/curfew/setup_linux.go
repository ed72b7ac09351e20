// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/config"
)

// setup is what the command setup needs to know: from flags, or by asking.
type setup struct {
	url, issuer, clientID string
	secretFile            string
	secret                string // of the client; empty: a public client
	service               firstService
	allow                 string

	path          string // of the configuration
	force, dryRun bool
	offline       bool
}

// firstService is the value of --service.
type firstService struct{ name, upstream, protocol, listen string }

// setupResult is the JSON of setup.
type setupResult struct {
	Config            string `json:"config"`
	RedirectURL       string `json:"redirect_url"`
	BackChannelLogout string `json:"backchannel_logout_url"`
	Started           bool   `json:"started"`
}

func (a *app) newSetupCmd() *cobra.Command {
	var s setup
	cmd := &cobra.Command{
		Use:   "setup",
		Short: "Write the configuration of this host, and start the agent",
		Long: `Write the configuration of this host, and start the agent. This asks for the OpenID
provider and the first service, or takes them from flags. It checks that this host can
reach both, says what to register at the provider, and starts the service of systemd.

Without a terminal, --issuer, --client-id, --service and --allow are needed. The client
secret is copied to a file beside the configuration, which only root can read.

An existing configuration is only replaced with --force. After a mistake, nothing is
written.`,
		Example: `  sudo curfew setup
  sudo curfew setup --url https://curfew.example.com:8443 \
       --issuer https://login.example.com --client-id curfew --client-secret-file secret \
       --service name=db,upstream=10.0.0.5:5432,protocol=postgres \
       --allow '"dba" in identity.groups'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.setUp(c.Context(), &s) },
	}
	flags := cmd.Flags()
	flags.StringVar(&s.url, "url", "", "how browsers and clients reach this host; default: https://HOSTNAME:8443")
	flags.StringVar(&s.issuer, "issuer", "", "the issuer URL of the OpenID provider")
	flags.StringVar(&s.clientID, "client-id", "", "the ID of the client that is registered at the provider")
	flags.StringVar(&s.secretFile, "client-secret-file", "", "a file with the client's secret; default: a public client")
	flags.Var(&s.service, "service", "the first service: name=NAME,upstream=HOST:PORT[,protocol=PROTOCOL][,listen=IP:PORT]")
	flags.StringVar(&s.allow, "allow", "", "who may use the service, in CEL; true: everybody who can sign in")
	flags.StringVar(&s.path, "config", defaultConfig, "the file to write")
	flags.BoolVar(&s.force, "force", false, "replace an existing configuration")
	flags.BoolVar(&s.dryRun, "dry-run", false, "print the configuration, and change nothing")
	flags.BoolVar(&s.offline, "offline", false, "do not check that the provider and the service can be reached")
	return cmd
}

// Set implements pflag.Value.
func (f *firstService) Set(value string) error {
	keys := map[string]*string{"name": &f.name, "upstream": &f.upstream, "protocol": &f.protocol, "listen": &f.listen}
	for _, field := range strings.Split(value, ",") {
		key, text, _ := strings.Cut(field, "=")
		if keys[key] == nil || text == "" {
			return fmt.Errorf("%q: want name=NAME,upstream=HOST:PORT[,protocol=PROTOCOL][,listen=IP:PORT]", field)
		}
		*keys[key] = text
	}
	return nil
}

// String implements pflag.Value.
func (f *firstService) String() string { return "" }

// Type implements pflag.Value.
func (f *firstService) Type() string { return "service" }

func (a *app) setUp(ctx context.Context, s *setup) error {
	if _, err := os.Stat(s.path); err == nil && !s.force && !s.dryRun {
		return hint(fmt.Errorf("%s exists", s.path), "change it and run `systemctl reload curfew`, or replace it with --force")
	}
	if s.secretFile != "" {
		secret, err := os.ReadFile(s.secretFile)
		if err != nil {
			return fmt.Errorf("--client-secret-file: %w", err)
		}
		if s.secret = string(bytes.TrimSpace(config.DecodeText(secret))); s.secret == "" {
			return fmt.Errorf("--client-secret-file: %s is empty", s.secretFile)
		}
	}
	if err := a.answer(ctx, s); err != nil {
		return err
	}
	if s.dryRun {
		_, err := fmt.Fprint(a.out, s.yaml())
		return errors.Join(err, s.write(configHooks(ctx, false), os.TempDir(), false))
	}
	dir := filepath.Dir(s.path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return hint(err, "run this as root: sudo curfew setup")
	}
	if err := s.write(configHooks(ctx, true), dir, true); err != nil {
		return err
	}
	started, err := a.startService(ctx, s.path)
	if err != nil {
		return err
	}
	return a.printSetup(s, started)
}

func (a *app) printSetup(s *setup, started bool) error {
	r := setupResult{Config: s.path, RedirectURL: s.redirectURL(), BackChannelLogout: s.url + "/backchannel-logout/" + providerName, Started: started}
	if a.json() {
		return a.printJSON(r)
	}
	fmt.Fprintf(a.out, "wrote %s\n\nRegister at the provider, for the client %s:\n  redirect URL             %s\n  back-channel logout URL  %s (if it has such a field)\n\n",
		s.path, s.clientID, r.RedirectURL, r.BackChannelLogout)
	if !started {
		fmt.Fprintf(a.out, "Start the agent:\n  curfew agent --config %s\n\n", s.path)
	}
	_, err := fmt.Fprintf(a.out, "Then, on the machine of a user:\n  curfew login %s\n  curfew up\n  curfew status\n", strings.TrimPrefix(s.url, "https://"))
	return err
}
