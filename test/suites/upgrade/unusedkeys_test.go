// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestAKeyThatIsNotInUseIsAProblem(t *testing.T) {
	t.Parallel()
	const metrics = "metrics: 0.0.0.0:7190\nmetrics_public: true\n"
	r := start(t, options{extra: metrics})
	n := r.nodes[0]

	reloadWith := func(extra string) (stderr string) {
		c := r.config
		c.Extra = metrics + extra
		n.Configure(t, c)

		dryRun := n.MustCurfew(t, "reload", "--dry-run", "--run", n.RunDir()).Stderr
		stderr = n.Reload(t).Stderr
		for _, hint := range []string{"curfew upgrade", api.HintRestart} {
			if strings.Contains(dryRun, hint) != strings.Contains(stderr, hint) {
				t.Errorf("the hint of the dry run: %s\nthe hint of the reload: %s", dryRun, stderr)
			}
		}
		return stderr
	}
	wantUnused := func(hint string, keys ...string) {
		t.Helper()
		s := status(t, n)
		if !s.Ready || !slices.Equal(s.NeedsRestart, keys) {
			t.Fatalf("ready: %t; unused keys: %q, want %q", s.Ready, s.NeedsRestart, keys)
		}

		want := api.Problem{About: "configuration", Text: "changed but not yet in use: " + strings.Join(keys, ", "), Hint: hint}
		isProblem := len(keys) > 0
		if slices.Contains(s.Problems, want) != isProblem {
			t.Errorf("problems: %+v", s.Problems)
		}
		if out := n.MustCurfew(t, "status").Stdout; strings.Contains(out, want.Text) != isProblem {
			t.Errorf("status: %s", out)
		}
		_, body, _ := get(t, r.browser(n, 7190, nil), "http://node/metrics")
		if strings.Contains(body, `curfew_problems{about="configuration"} 1`) != isProblem {
			t.Errorf("metrics: %s", body)
		}
	}

	const syslog = "audit: {syslog: 'udp://127.0.0.1:7514'}\n"
	if stderr := reloadWith(syslog); !strings.Contains(stderr, "curfew upgrade") {
		t.Errorf("the hint of the reload: %s", stderr)
	}
	wantUnused(api.HintUpgrade, "audit.syslog")
	if got := n.Curfew(t, "doctor", "--strict"); got.Code != 3 || !strings.Contains(got.Stdout, "not yet in use: audit.syslog") {
		t.Errorf("doctor: %+v", got)
	}
	mustUpgrade(t, n)
	wantUnused("")

	// An upgrade leaves these out, too.
	for key, line := range map[string]string{
		"enforcement": "enforcement: userspace",
		"cluster":     "cluster: {listen: '" + n.Addr + ":7946'}",
	} {
		if stderr := reloadWith(syslog + line); !strings.Contains(stderr, api.HintRestart) {
			t.Errorf("the hint of the reload: %s", stderr)
		}
		wantUnused(api.HintRestart, key)
		mustUpgrade(t, n)
		wantUnused(api.HintRestart, key)

		reloadWith(syslog)
		wantUnused("")
	}
}

func TestAnOverlappingAddressNeedsARestart(t *testing.T) {
	t.Parallel()
	const service = "  - {name: more, listen: ['%s:7191'], upstream: '127.0.0.1:7', allow: 'true'}\n"
	const metrics = "metrics: '%s:7190'\nmetrics_public: true\n"
	r := start(t, options{extra: fmt.Sprintf(metrics, "0.0.0.0")})
	n := r.nodes[0]

	wantReload := func(metricsAt, serviceAt string, code int, hint string) {
		t.Helper()
		c := r.config
		c.Extra = fmt.Sprintf(metrics, metricsAt)
		c.Services += fmt.Sprintf(service, serviceAt)
		n.Configure(t, c)

		for _, flag := range []string{"--dry-run=true", "--dry-run=false"} {
			got := n.Curfew(t, "reload", flag, "--run", n.RunDir())
			if got.Code != code || !strings.Contains(got.Stderr, hint) || strings.Contains(got.Stderr, "curfew upgrade") {
				t.Errorf("metrics at %s, service at %s, %s: %+v", metricsAt, serviceAt, flag, got)
			}
		}
	}

	wantReload("0.0.0.0", "0.0.0.0", 0, "")
	wantReload("[::]", "0.0.0.0", 0, api.HintRestart)
	wantReload("0.0.0.0", "[::]", 1, api.HintRestart)
}
