// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
)

// leastFree is the part of a disk that should be free.
const leastFree = 0.05

// problems returns what an operator should correct. The status, the dashboard, the metrics and curfew doctor show it. Ready is false if
// the agent does not accept new connections, or drains.
func (p *proxyProcess) problems(c *runtimeConfig) (list []api.Problem, ready bool) {
	add := func(about, text, hint string) { list = append(list, api.Problem{About: about, Text: text, Hint: hint}) }
	ready = true
	if err := p.proxy.Health(); err != nil {
		ready = false
		add("listeners", err.Error(), "see the agent's log: journalctl -u curfew")
	}
	if d := p.draining.current(); d != nil {
		ready, list = false, append(list, drainProblem(d))
	}
	if err := p.cluster.Ready(); err != nil {
		ready = false
		add("cluster", err.Error(), hintOf(err))
	} else if err := p.cluster.Removal(); err != nil { // it serves on
		add("cluster", err.Error(), "let the node join again with a token, or remove cluster.serve_removed from its configuration")
	}
	if silent := p.cluster.Silent(); len(silent) > 0 {
		add("cluster", "no answer from "+strings.Join(silent, ", "), "start them again, or remove them for good with: curfew cluster remove NODE")
	}
	if names := p.cluster.RemovedMayServe(); len(names) > 0 {
		add("cluster", "removed, but may still serve users: "+strings.Join(names, ", "),
			"stop the agent there, or switch the host off; then run on an authority: curfew cluster confirm-stopped NODE")
	}
	if p.table.Suspending() {
		add("cluster", "this node refuses sessions that may have timed out, though it still lists them as live (no-news)",
			"bring the missing members back, or remove them; see: curfew nodes")
	}
	if p.kernel == nil {
		add("enforcement", "in user space only: a hung proxy enforces nothing", "run `curfew doctor`, correct what it shows, and set enforcement: kernel")
	}
	if err := p.trail.Health(); err != nil {
		add("audit trail", err.Error(), "make room on the disk of audit.dir, or raise audit.max_size_mb and run: curfew reload")
	}
	if err := p.forward.Health(); err != nil {
		add("audit receivers", err.Error(), "check the receivers in audit.syslog and audit.webhook, and the way to them")
	}
	if log, ok := p.log.Handler().(interface{ Health() error }); ok {
		if err := log.Health(); err != nil {
			add("log", err.Error(), "check the program that reads the agent's standard error, such as journald; "+
				"if it is gone, restart the agent")
		}
	}
	list = slices.Concat(list, p.certs.problems(), p.fleet.problems(), p.statementProblems(), p.logins.Problems())
	for _, text := range c.Certificates().PasswordProblems {
		add("password_file", text, "correct the file; the agent uses it within seconds")
	}
	for _, s := range c.Services {
		if err := p.authorizer.EngineFailure(s.Name); err != nil {
			add("policy engine of "+s.Name, "new connections are refused, because it gives no decision: "+err.Error(),
				"check the engine at opa.url; open connections go on for the time in opa.revalidate.grace")
		}
		if err := p.audit.UpstreamError(s.Name); errors.Is(err, audit.ErrLogin) {
			add(api.AboutUpstream+s.Name, err.Error(), "try each account with: curfew doctor")
		} else if err != nil && s.Connectors != nil {
			add(api.AboutUpstream+s.Name, "the last attempt has failed: "+err.Error(), hintConnector)
		} else if err != nil {
			add(api.AboutUpstream+s.Name, fmt.Sprintf("%s was not reached at the last attempt: %v", s.Upstream, err), api.HintUpstream)
		}
	}
	for _, provider := range p.providers() {
		if !provider.Ready() {
			add("provider "+provider.Name(), "it has not been reached, so nobody can sign in there",
				"check its issuer, discovery_url or metadata, and that this host reaches it; the log has the error")
		}
	}
	for _, provider := range p.saml.All() {
		for _, problem := range provider.Problems() {
			add("provider "+provider.Name(), problem.Text, problem.Hint)
		}
	}
	list = append(list, p.revalidation.clientProblems()...)
	return append(append(list, diskProblems("state", c.State)...), diskProblems("audit.dir", c.Audit.Dir)...), ready
}

func hintOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Hint
	}
	return ""
}

// diskProblems reports a directory on a disk that is nearly full. Key is its key in the configuration.
func diskProblems(key, dir string) []api.Problem {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 { // the parts that write there report errors
		return nil
	}
	free := float64(fs.Bavail) / float64(fs.Blocks)
	if free >= leastFree {
		return nil
	}
	return []api.Problem{{About: "disk", Text: fmt.Sprintf("the disk of %s (%s) is nearly full: %.0f %% is free", dir, key, 100*free),
		Hint: "make room: without it nobody can sign in, and audit records get lost"}}
}
