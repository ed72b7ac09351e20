// SPDX-License-Identifier: Apache-2.0

package hostcmd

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
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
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
	line("%s", config.SchemaComment)
	line("# Written by curfew setup. For more settings, see /etc/curfew/example.yaml.")
	line("# After a change, run: systemctl reload curfew")
	line("url: %s", quote(s.url))
	line("listen: [%s]", quote(s.listen()))
	if s.name != "" {
		line("name: %s", quote(s.name))
	}
	if s.token == "" {
		s.providerYAML(line)
	} else {
		line("cluster:\n  listen: %s\n  advertise: %s\n  token_file: %s",
			quote(net.JoinHostPort(s.anyAddress(), clusterPort)), quote(s.advertise), tokenName)
	}
	line("services:")
	for _, f := range s.services() {
		line("  - name: %s\n    upstream: %s\n    protocol: %s", quote(f.name), quote(f.upstream), quote(f.protocol))
		if f.tlsScheme != "" {
			line("    upstream_tls: {} # trusts this system's CAs; for your own CA, use {ca: FILE}")
		}
		if f.listen != "" {
			line("    listen: [%s]", quote(f.listen))
		}
		if f.host != "" {
			line("    host: %s", quote(f.host))
		}
		if s.isLocal(f) {
			line("    local: true")
		}
		line("    allow: %s", quote(s.allow))
		f.processesYAML(line)
	}
	return b.String()
}

func (s *setup) providerYAML(line func(format string, args ...any)) {
	line("providers:\n  - name: %s\n    issuer: %s\n    client_id: %s", providerName, quote(s.issuer), quote(s.clientID))
	if s.discoveryURL != "" {
		line("    discovery_url: %s", quote(s.discoveryURL))
	}
	if s.secret != "" {
		line("    client_secret_file: %s", secretName)
	}
	if a := s.advice; a.Profile != "" {
		line("    # At the provider (profile %s):\n    #   for refresh tokens: %s\n    #   for groups: %s",
			a.Profile, a.ForRefresh, a.ForGroups)
	}
	if scopes := s.advice.ScopesForGroups; scopes != "" {
		line("    # If no groups arrive, request their scope:\n    # %s", scopes)
	}
	if s.advice.FrontChannel {
		line("    front_channel_logout: true")
	}
}

// quote returns text as a YAML string.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// listen returns the gateway's address. A URL with localhost is for a trial, which other hosts must not reach.
func (s *setup) listen() string {
	u, err := url.Parse(s.url)
	if err != nil { // checkURL has refused it
		return ""
	}
	address, port := s.anyAddress(), u.Port()
	if strings.EqualFold(u.Hostname(), "localhost") {
		address = "127.0.0.1"
	}
	if port == "" {
		port = "443"
	}
	return net.JoinHostPort(address, port)
}

// write checks the configuration and, with install, puts it and the secret or token in place. Until then, both are in a temporary
// directory below dir.
func (s *setup) write(hooks config.Hooks, dir string, install bool) (err error) {
	staging, err := os.MkdirTemp(dir, ".setup-*")
	if err != nil {
		return cli.HintNeedsRoot(err, hintUnwritable)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	name, content := secretName, s.secret
	if s.token != "" {
		name, content = tokenName, s.token
	}
	secret, file := filepath.Join(staging, name), filepath.Join(staging, filepath.Base(s.path))
	if content != "" {
		if err := os.WriteFile(secret, []byte(content+"\n"), 0o600); err != nil {
			return err
		}
	}
	if err := os.WriteFile(file, []byte(s.yaml()), 0o644); err != nil {
		return err
	}
	if err := s.check(file, hooks); err != nil || !install {
		return err
	}
	if content != "" {
		if err := moveDurably(secret, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return moveDurably(file, s.path)
}

// moveDurably renames a file, and returns when its content and its new name are on the disk.
func moveDurably(from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}

	if err := os.Rename(from, to); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// check reports every mistake in the staged configuration, as curfew config check does.
func (s *setup) check(file string, hooks config.Hooks) error {
	_, err := config.Load(file, hooks)
	if problems, ok := errors.AsType[config.Problems](err); ok {
		for _, p := range problems {
			p.File = s.path
		}
		return cli.Hint(fmt.Errorf("the configuration would not work:\n%w", problems),
			"nothing was written; fix this and run the command again")
	}
	return err
}

// startService starts the agent as a service of systemd, or restarts it. Started is false if there is no such service for the
// configuration.
func (a *app) startService(ctx context.Context, path string) (started bool, err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil || path != cli.DefaultConfig {
		return false, nil
	}
	if exec.CommandContext(ctx, "systemctl", "cat", "curfew.service").Run() != nil { // the unit is not installed
		return false, nil
	}
	fmt.Fprintln(a.Err, "starting the agent")
	for _, verb := range []string{"enable", "restart"} {
		if out, err := exec.CommandContext(ctx, "systemctl", "--quiet", verb, "curfew.service").CombinedOutput(); err != nil {
			return false, cli.Hint(fmt.Errorf("wrote %s, but systemctl %s curfew "+
				"failed: %w: %s", path, verb, err, out), "see: journalctl -u curfew")
		}
	}
	return true, nil
}
