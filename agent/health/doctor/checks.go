// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
)

// checkTimeout is how long a check waits for its server.
const checkTimeout = 6 * time.Second

// check tries one thing that the proxy process needs.
type check struct {
	name, target, hint string
	try                func(ctx context.Context, target string) error
}

// runChecks tries what the configuration names, for curfew doctor. Root outside the sandbox would get other results.
func runChecks(ctx context.Context, checks []check) []api.Check {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	results := make([]api.Check, len(checks))
	var all sync.WaitGroup
	for i, c := range checks {
		all.Go(func() {
			results[i] = api.Check{Name: c.name, OK: true, Detail: c.target}
			if err := c.try(ctx, c.target); err != nil {
				results[i] = api.Check{Name: c.name, Detail: err.Error(), Hint: c.hint}
			}
		})
	}
	all.Wait()
	return results
}

func checksOf(c *config.Config, paths sandbox.Paths) []check {
	hintPath := "check that user " + c.User + " can access it; if it's new or was moved, restart the agent"
	checks := []check{
		{"system files", "for name resolution and CAs", hintPath, trySystemFiles},
		{"state", paths.Writable, hintPath, tryWrite},
		{"audit.dir", paths.Readable, hintPath, tryRead},
	}
	if paths.Socket != "" {
		checks = append(checks, check{"audit.syslog", paths.Socket, hintPath, tryDial("unixgram")})
	}
	for _, host := range hostsOf(c) {
		checks = append(checks, check{"name " + host, host, "check the name and /etc/resolv.conf", tryLookup})
	}
	for _, s := range c.Services {
		if s.Connectors == nil {
			checks = append(checks, check{api.AboutUpstream + s.Name, s.Upstream, api.HintUpstream, tryDial("tcp")})
		}
	}
	return checks
}

// hostsOf returns the names that the proxy process looks up, except those of upstreams.
func hostsOf(c *config.Config) (hosts []string) {
	for _, address := range urlsOf(c) {
		u, err := url.Parse(address)
		if err != nil {
			continue
		}
		if via, err := http.ProxyFromEnvironment(&http.Request{URL: u}); err == nil && via != nil {
			u = via
		}
		if host := u.Hostname(); host != "" && net.ParseIP(host) == nil {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// urlsOf returns the servers that c makes the agent call. An issuer is only a name if another key has the address.
func urlsOf(c *config.Config) []string {
	urls := []string{c.Audit.Syslog, c.Audit.Webhook.URL}
	for _, p := range c.Providers {
		if p.MetadataFile == "" {
			urls = append(urls, cmp.Or(p.Metadata, p.DiscoveryURL, p.Issuer))
		}
	}
	for _, m := range c.Machines {
		if m.JWKSFile == "" {
			urls = append(urls, cmp.Or(m.JWKSURI, m.Issuer))
		}
	}
	for _, s := range c.Signals {
		urls = append(urls, cmp.Or(s.JWKSURI, s.Issuer), s.Poll)
	}
	for _, s := range c.Services {
		if s.OPA != nil {
			urls = append(urls, s.OPA.URL)
		}
	}
	for _, seed := range c.Cluster.Seeds {
		if !strings.HasPrefix(seed, "srv:") {
			urls = append(urls, "udp://"+seed)
		}
	}
	return urls
}

func trySystemFiles(context.Context, string) error { return sandbox.CheckSystemFiles() }

func tryWrite(_ context.Context, dir string) error {
	f, err := os.CreateTemp(dir, ".new-*")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func tryRead(_ context.Context, dir string) error {
	_, err := os.ReadDir(dir)
	return err
}

func tryLookup(ctx context.Context, host string) error {
	_, err := net.DefaultResolver.LookupHost(ctx, host)
	return err
}

func tryDial(network string) func(context.Context, string) error {
	return func(ctx context.Context, address string) error {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}
