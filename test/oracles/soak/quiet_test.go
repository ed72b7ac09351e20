// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// quietPoint closes all connections but the veteran's, and runs all checks. The first call sets the levels.
func (w *world) quietPoint() {
	w.note("quiet point")
	w.closeFlows(func(f *flow) bool { return !w.veteran.lasting(f) })
	w.judgeConnections()
	w.checkTrail(w.lastQuiet)
	w.lastQuiet = now()
	for _, n := range w.nodes {
		w.waitIdle(n)
		w.waitRenewed(n)
		kit.Check(w.t, w.checkCertificate(n))
	}
	w.checkLevels()
	if w.t.Failed() {
		w.t.FailNow()
	}
}

func (w *world) judgeConnections() {
	var found []violation
	w.rec.with(func(h *history) { found = h.judgeConnections() })
	w.report(found)
}

// report fails the test with the first violations.
func (w *world) report(found []violation) {
	for _, v := range found[:min(len(found), 5)] {
		var message string
		w.rec.with(func(h *history) { message = h.describe(v) })
		for _, n := range w.nodes {
			if v.session != "" {
				message += fmt.Sprintf("\n%v logged about the session:\n%s", n,
					logLines(w.logOf(n.index), v.session, 6))
			}
		}
		w.t.Error(message)
		w.violations++
	}
}

// checkTrail looks for the orders since a moment. A search for all of them takes memory, and would disturb the levels.
func (w *world) checkTrail(since moment) {
	age := time.Duration(now()-since).Truncate(time.Second) + time.Minute
	var records []api.AuditRecord
	for _, action := range []string{api.AuditKill, api.AuditLock} {
		var result api.AuditResult
		harness.Eventually(w.t, "the audit trails of all nodes", func() error {
			out := w.nodes[0].Curfew(w.t, "audit", "--action", action, "--since", age.String(),
				"--limit", strconv.Itoa(api.MaxAuditRecords), "-o", "json")
			result = api.AuditResult{}
			if err := json.Unmarshal([]byte(out.Stdout), &result); err != nil || len(result.Silent) > 0 || result.More {
				return fmt.Errorf("%v; silent: %v; more: %t; %s", err, result.Silent, result.More, out.Stderr)
			}
			return nil
		})
		records = append(records, result.Records...)
	}
	var found []violation
	w.rec.with(func(h *history) { found = h.judgeTrail(records, since) })
	for _, n := range w.nodes {
		if out := n.Curfew(w.t, "audit", "verify", "--dir", n.disk()+"/audit"); out.Code != 0 {
			detail := fmt.Sprintf("curfew audit verify at %v: %+v", n, out)
			found = append(found, violation{check: missingAudit, at: now(), detail: detail})
		}
	}
	w.report(found)
}

// waitIdle waits until a node has only the veteran's connections, and no old proxy process.
func (w *world) waitIdle(n *node) {
	want := 0
	if n.index == w.schedule.elder {
		want = len(protocols)
	}
	harness.Eventually(w.t, n.String()+" to be idle", func() error {
		status, err := n.Control.Status(w.t.Context())
		if proxies := children(n.EnforcerPID()); err != nil || status.Connections != want || len(proxies) != 1 {
			return fmt.Errorf("%d connections, proxy processes %v, %v", status.Connections, proxies, err)
		}
		return nil
	})
	n.old = nil
}

// waitRenewed waits until a node shows its newest certificate. The agent may take a minute to find it. Call it
// before anything that makes the agent read the files anyway, or that would hide a missed renewal.
func (w *world) waitRenewed(n *node) {
	if n.renewed.IsZero() {
		return
	}
	for time.Since(n.renewed) < time.Minute && w.checkCertificate(n) != nil {
		time.Sleep(250 * time.Millisecond)
	}
	harness.Eventually(w.t, n.String()+" to show its renewed certificate", func() error { return w.checkCertificate(n) })
	n.renewed = time.Time{}
}

func (w *world) checkCertificate(n *node) error {
	tcp, err := n.Host.Dial("", n.Gateway, harness.Timeout)
	if err != nil {
		return err
	}
	conn := tls.Client(tcp, &tls.Config{RootCAs: w.authority.roots, ServerName: "127.0.0.1"})
	defer conn.Close()
	if err := errors.Join(conn.SetDeadline(time.Now().Add(harness.Timeout)), conn.Handshake()); err != nil {
		return err
	}
	if shown := conn.ConnectionState().PeerCertificates[0]; !shown.Equal(n.certificate) {
		return fmt.Errorf("it shows one from %v", shown.NotBefore)
	}
	return nil
}

// checkLevels gives the processes time to release what they hold.
func (w *world) checkLevels() {
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		if w.lastUsage = w.usages(); w.firstUsage == nil {
			w.firstUsage = w.lastUsage
		}
		var found []violation
		w.rec.with(func(h *history) {
			for _, name := range slices.Sorted(maps.Keys(w.lastUsage)) {
				found = append(found, h.judgeLevel(name, w.firstUsage[name], w.lastUsage[name], now())...)
			}
		})
		if len(found) == 0 || time.Since(began) > harness.Timeout {
			w.report(found)
			return
		}
	}
}
