// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/enforcer"
	"github.com/curfew-proxy/curfew/agent/servercert"
)

// renewal has the operator's certificates as renewalWatch has found them since the last reload. They are apart from
// runtimeConfig.FileContents, because other keys can name the same files, and those wait for a reload.
type renewal struct {
	Pairs    []servercert.Pair `json:"pairs"`    // one for each of Config.AllCertificates
	Problems []string          `json:"problems"` // why changed files are not in use
}

// certificates returns the operator's certificates that are to be used.
func (r *runtimeConfig) certificates() (current renewal) {
	if r.Renewal != nil {
		return *r.Renewal
	}
	for _, t := range r.AllCertificates() {
		current.Pairs = append(current.Pairs,
			servercert.Pair{Certificate: r.FileContents[t.Certificate], Key: r.FileContents[t.Key]})
	}
	return current
}

// renew uses the certificates of next, which differs from the active configuration in nothing else.
func (p *proxyProcess) renew(r *enforcer.Reload, next *runtimeConfig) error {
	use, err := p.prepareCertificate(next)
	if err != nil {
		return r.Refuse(err)
	}
	active := *p.config.Load()
	was := active.certificates()
	active.Renewal = next.Renewal
	p.config.Store(&active)
	use()
	for i, files := range active.AllCertificates() {
		if pair := next.Renewal.Pairs[i]; !pair.Equal(was.Pairs[i]) {
			p.recordRenewal(files.Certificate, pair)
		}
	}
	for _, problem := range next.Renewal.Problems {
		if !slices.Contains(was.Problems, problem) {
			p.log.Warn("certificate not renewed", "error", problem)
		}
	}
	return r.Accept("")
}

func (p *proxyProcess) recordRenewal(path string, pair servercert.Pair) {
	var one servercert.Source
	if one.Set(pair.Certificate, pair.Key) != nil {
		return // prepareCertificate has checked it
	}
	leaf := one.Chain()[0]
	key, end := api.FingerprintOf(leaf).String(), leaf.NotAfter.UTC().Format(time.RFC3339)
	p.log.Info("certificate renewed", "file", path, "expires", end, "fingerprint", key)
	detail := fmt.Sprintf("certificate renewed: %s, valid until %s, key %s", path, end, key)
	p.audit.Publish(api.Event{Type: api.EventReload, Detail: detail})
	p.audit.ConfigurationChanged(root, detail)
}

// renewalProblems reports the operator's certificates that end soon, and changed files that cannot be used.
func (p *proxyProcess) renewalProblems() (list []api.Problem) {
	c := p.config.Load()
	for _, text := range c.certificates().Problems {
		list = append(list, api.Problem{About: "certificate", Text: text,
			Hint: "correct the files; if they are right as they are, run: curfew reload"})
	}
	if p.usesIssued() {
		return list
	}
	files, ends := c.AllCertificates(), p.cert.Ending(p.clock.Wall())
	for i := range max(len(files), 1) { // a certificate that the agent has kept has no files
		name := "the gateway's certificate"
		if i < len(files) {
			name = files[i].Certificate
		}
		if end, near := ends[i]; near {
			list = append(list, api.Problem{About: "certificate",
				Text: name + " is valid only until " + end.Local().Format(time.DateTime),
				Hint: "renew the certificate; the agent uses the new files within seconds"})
		}
	}
	return list
}
