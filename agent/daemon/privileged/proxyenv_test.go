// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// The runtime overwrites freed memory only in a process that has tokens, because that makes a new connection 10 %
// more expensive.
func TestProxyEnv(t *testing.T) {
	for name, tc := range map[string]struct {
		config config.Config
		set    string
		want   string // of GODEBUG; empty: not there
	}{
		"no tokens":             {config.Config{}, "", ""},
		"the operator's own":    {config.Config{}, "gctrace=1", "GODEBUG=gctrace=1"},
		"a provider":            {config.Config{Providers: make([]config.Provider, 1)}, "", "GODEBUG=clobberfree=1,asyncpreemptoff=1"},
		"a provider and theirs": {config.Config{Providers: make([]config.Provider, 1)}, "gctrace=1", "GODEBUG=gctrace=1,clobberfree=1,asyncpreemptoff=1"},
		"machines":              {config.Config{Machines: make([]config.Machine, 1)}, "", "GODEBUG=clobberfree=1,asyncpreemptoff=1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GODEBUG", tc.set)
			got := ""
			for _, v := range proxyEnv((&settings.Proxy{Config: &tc.config}).HasTokens()) {
				if strings.HasPrefix(v, "GODEBUG=") {
					got += v
				}
			}
			if got != tc.want {
				t.Errorf("%q, want %q", got, tc.want)
			}
		})
	}
}

func TestProxyEnvHasHTTPProxiesInBothCases(t *testing.T) {
	t.Setenv("OTHER_SECRET", "x")
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"} {
		t.Setenv(name, "proxy.test")
		if env := proxyEnv(false); !slices.Contains(env, name+"=proxy.test") || slices.Contains(env, "OTHER_SECRET=x") {
			t.Errorf("%s: the proxy process gets %q", name, env)
		}
	}
}

func TestProxyProcessGetsNoMisreadProxyPassword(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://bob:x@secret#x@proxy.test:3128")

	var log strings.Builder
	loader := &settingsLoader{options: Options{Log: slog.New(slog.NewTextHandler(&log, nil))}}
	_, _ = loader.load() // it has no configuration

	all := log.String() + strings.Join(proxyEnv(false), " ")
	if strings.Contains(all, "x@secret") || !strings.Contains(log.String(), "HTTPS_PROXY") {
		t.Error(all)
	}
}
