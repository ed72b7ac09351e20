// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
)

const (
	providerName = "sso"           // of the provider in the configuration
	secretName   = "client-secret" // the file beside the configuration
)

func (s *setup) redirectURL() string { return s.url + "/callback/" + providerName }

// yaml returns the configuration.
func (s *setup) yaml() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# Written by curfew setup. For more settings, see /etc/curfew/example.yaml.")
	line("# After a change, run: systemctl reload curfew")
	line("url: %s", quote(s.url))
	line("listen: [%s]", quote(s.listen()))
	line("providers:\n  - name: %s\n    issuer: %s\n    client_id: %s", providerName, quote(s.issuer), quote(s.clientID))
	if s.secret != "" {
		line("    client_secret_file: %s", secretName)
	}
	if a := s.advice; a.Profile != "" {
		line("    # At the provider (profile %s):\n    #   for refresh tokens: %s\n    #   for groups: %s",
			a.Profile, a.ForRefresh, a.ForGroups)
	}
	if s.advice.FrontChannel {
		line("    front_channel_logout: true")
	}
	line("services:\n  - name: %s\n    upstream: %s\n    protocol: %s", quote(s.service.name), quote(s.service.upstream), quote(s.service.protocol))
	if s.service.listen != "" {
		line("    listen: [%s]", quote(s.service.listen))
	}
	line("    allow: %s", quote(s.allow))
	return b.String()
}

// quote returns text as a YAML string.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// listen returns the gateway's address. A URL with localhost is for a trial, which other hosts must not reach.
func (s *setup) listen() string {
	u, err := url.Parse(s.url)
	if err != nil { // checkURL has refused it
		return ""
	}
	address, port := "0.0.0.0", u.Port()
	if u.Hostname() == "localhost" {
		address = "127.0.0.1"
	}
	if port == "" {
		port = "443"
	}
	return net.JoinHostPort(address, port)
}

// write checks the configuration and, with install, puts it and the client's secret in place. Until then, both are in a temporary
// directory below dir.
func (s *setup) write(hooks config.Hooks, dir string, install bool) (err error) {
	staging, err := os.MkdirTemp(dir, ".setup-*")
	if err != nil {
		return hint(err, "run this as root: repeat the command with sudo")
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	secret, file := filepath.Join(staging, secretName), filepath.Join(staging, filepath.Base(s.path))
	if s.secret != "" {
		if err := os.WriteFile(secret, []byte(s.secret+"\n"), 0o600); err != nil {
			return err
		}
	}
	if err := os.WriteFile(file, []byte(s.yaml()), 0o644); err != nil {
		return err
	}
	if err := s.check(file, hooks); err != nil || !install {
		return err
	}
	if s.secret != "" {
		if err := os.Rename(secret, filepath.Join(dir, secretName)); err != nil {
			return err
		}
	}
	return os.Rename(file, s.path)
}

// check reports every mistake in the staged configuration, as curfew config check does.
func (s *setup) check(file string, hooks config.Hooks) error {
	_, err := config.Load(file, hooks)
	if problems, ok := errors.AsType[config.Problems](err); ok {
		for _, p := range problems {
			p.File = s.path
		}
		return hint(fmt.Errorf("the configuration would not work:\n%w", problems), "nothing was written; correct this, and run `curfew setup` again")
	}
	return err
}

// startService starts the agent as a service of systemd, or restarts it. Started is false if there is no such service for the
// configuration.
func (a *app) startService(ctx context.Context, path string) (started bool, err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil || path != defaultConfig {
		return false, nil
	}
	if exec.CommandContext(ctx, "systemctl", "cat", "curfew.service").Run() != nil { // the unit is not installed
		return false, nil
	}
	fmt.Fprintln(a.err, "starting the agent")
	for _, verb := range []string{"enable", "restart"} {
		if out, err := exec.CommandContext(ctx, "systemctl", "--quiet", verb, "curfew.service").CombinedOutput(); err != nil {
			return false, hint(fmt.Errorf("%s is written, but systemctl %s curfew: %w: %s", path, verb, err, out), "see: journalctl -u curfew")
		}
	}
	return true, nil
}
