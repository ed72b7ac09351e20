// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"fmt"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Problems reports certificates that clients or other nodes will refuse.
func (c *Manager) Problems() (list []api.Problem) {
	const about, hint = "certificate", "start an authority node; if they're all permanently lost, see: curfew nodes"
	if c.Gateway.Authorities() == nil && !c.usesIssued() { // an issued one lacks them only outside its lifetime
		list = append(list, api.Problem{About: about,
			Text: "the root CA for the main port's certificate is unknown, so psql and other clients can't verify it",
			Hint: "append the root to the tls.certificate file"})
	}
	list = append(list, c.renewalProblems()...)
	host, _, _ := net.SplitHostPort(c.config.Load().Gateway()) // empty without a gateway
	if c.kept != nil && host != "" && c.Gateway.Chain()[0].Equal(c.kept.Leaf) &&
		c.kept.Leaf.VerifyHostname(host) != nil {
		list = append(list, api.Problem{About: about, Text: "the agent's stored certificate is not valid for " + host,
			Hint: "delete agent-key.pem from the state directory and restart; " +
				"users will then have to confirm a new fingerprint"})
	}
	s := c.Node.Status()
	if s.Expired && !s.Authority {
		return list // no authority can renew them: see cluster.Node.Expired
	}
	if s.Overdue {
		list = append(list, api.Problem{About: about, Hint: hint,
			Text: fmt.Sprintf("this node's certificate hasn't been renewed for over a week and expires on %s: "+
				"no response from any authority node", s.Expires.Format(time.DateOnly))})
	}
	if c.usesIssued() && !s.GatewayExpires.IsZero() && s.GatewayExpires.Sub(c.clock.Wall()) < gatewayWarning {
		list = append(list, api.Problem{About: about, Hint: hint,
			Text: fmt.Sprintf("the main port's certificate expires on %s, after which clients will reject it: "+
				"no response from any authority node", s.GatewayExpires.Format(time.DateTime))})
	}
	return list
}

// renewalProblems reports the operator's certificates that end soon, and changed files that cannot be used.
func (c *Manager) renewalProblems() (list []api.Problem) {
	now := c.config.Load()
	for _, text := range now.Certificates().Problems {
		list = append(list, api.Problem{About: "certificate", Text: text,
			Hint: "fix the files; if they're already correct, run: curfew reload"})
	}
	if c.usesIssued() {
		return list
	}
	files, ends := now.AllCertificates(), c.Gateway.Ending(c.clock.Wall())
	for i := range max(len(files), 1) { // a certificate that the agent has kept has no files
		name := "the main port's certificate"
		if i < len(files) {
			name = files[i].Certificate
		}
		if end, near := ends[i]; near {
			list = append(list, api.Problem{About: "certificate",
				Text: name + " is only valid until " + end.Local().Format(time.DateTime),
				Hint: "renew the certificate; the agent picks up the new files within seconds"})
		}
	}
	return list
}
