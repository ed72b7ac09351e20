// SPDX-License-Identifier: Apache-2.0

package succession

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// warnFor is how long the status tells of a change.
const warnFor = 24 * time.Hour

// Warnings says who must act because the certificate or the port has changed lately.
func (k *Keeper) Warnings() []api.Problem {
	v := k.look()
	if k.cfg.Clock.Wall().Sub(v.history.Changed) > warnFor {
		return nil
	}
	return k.warnings(v, v.history.Before, v.gateway)
}

// Try says who would have to act if this node had another gateway.
func (k *Keeper) Try(next Gateway) []api.Problem {
	v := k.look()
	return k.warnings(v, v.history.Now, next)
}

func (k *Keeper) warnings(v view, before summary, g Gateway) []api.Problem {
	list := k.certificateWarnings(v, before, g)
	if before.Address != "" && before.Address != g.Address && !g.hasPortOf(before.Address) {
		list = append(list, api.Problem{About: api.AboutNewPort,
			Text: "it locks out users who signed in at " + before.Address,
			Hint: "keep the old port in listen; otherwise, they must run `curfew login " + shell.Quote(g.Address) + "`"})
	}
	return list
}

func (k *Keeper) certificateWarnings(v view, before summary, g Gateway) (list []api.Problem) {
	after := k.summarize(g)
	if before == (summary{}) || before.isSelfMade() && after.isSelfMade() { // a reset or a join says so itself
		return nil
	}

	add := func(text, hint string) {
		list = append(list, api.Problem{About: api.AboutNewCertificate, Text: text, Hint: hint})
	}
	login := "curfew login " + shell.Quote(g.Address) + " --forget"
	if !after.Trusted {
		login += " --fingerprint " + api.FingerprintOf(g.Chain...).String()
	}
	mustRun := "they must run `" + login + "` once all nodes at that address have changed"

	if before.Host != "" && !after.isSelfMade() && g.Chain[0].VerifyHostname(before.Host) != nil {
		add("it's not valid for "+before.Host+", so users who sign in using that name may be locked out",
			"keep that name in the certificate; otherwise, "+mustRun)
	}
	if before.Anchor == after.Anchor {
		return list
	}

	isEndorsed := v.authority || slices.ContainsFunc(v.endorsements, func(e signed) bool { return e.Covers(g.Chain) })
	switch {
	case before.Trusted && !after.Trusted:
		add("this system trusts the old one but not the new one, so users may be locked out", mustRun)
	case before.Root != after.Root:
		add("users who confirmed a fingerprint will be locked out, because the cluster's root is also new", mustRun)
	case after.isSelfMade():
		add("users will be locked out until tls is removed from every node that handles sign-ins, "+
			"and some even after that", mustRun)
	case !isEndorsed:
		add("users who confirmed this node's fingerprint will be locked out, "+
			"because no authority node has such a certificate", "install it on an authority node first, or promote this node; otherwise, "+mustRun)
	}

	add("programs with a copy of the old ca.pem will reject it, including those that use files from curfew sessions create",
		"add the new certificate's root to those copies; users' copies are updated the next time they sign in")
	return list
}
