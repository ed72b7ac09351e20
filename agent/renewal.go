// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/proxy"
)

// renew uses the certificates and passwords of next, which differs from the active configuration in nothing else.
func (p *proxyProcess) renew(r *enforcer.Reload, next *settings.Proxy) error {
	use, err := p.certs.Prepare(next)
	if err != nil {
		return r.Refuse(err)
	}
	active := *p.config.Load()
	was := active.Certificates()
	if err := p.renewPasswords(&active, next); err != nil {
		return r.Refuse(err)
	}
	active.Renewal = next.Renewal
	p.config.Store(&active)
	use()
	p.fleet.Publish()
	p.fleet.Succession.Update()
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

// renewPasswords uses the changed passwords of accounts and of cancel_as. A timer can bring a new token every few
// minutes, so only the log gets them, and not the audit trail.
func (p *proxyProcess) renewPasswords(old, next *settings.Proxy) error {
	for _, problem := range next.Renewal.PasswordProblems {
		if !slices.Contains(old.Certificates().PasswordProblems, problem) {
			p.log.Warn("password not renewed", "error", problem)
		}
	}
	changed := slices.DeleteFunc(slices.Sorted(maps.Keys(next.Renewal.Passwords)), func(path string) bool {
		return next.Password(path) == old.Password(path)
	})
	if len(changed) == 0 {
		return nil
	}
	services, err := p.services(next)
	if err != nil {
		return err
	}
	p.proxy.UseCancelAccounts(proxy.CancelAccountsOf(services))
	p.handover.Reconfigured()
	p.log.Info("passwords renewed", "files", changed)
	return nil
}

func (p *proxyProcess) recordRenewal(path string, pair servercert.Pair) {
	var one servercert.Source
	if one.Set(pair.Certificate, pair.Key) != nil {
		return // Prepare has checked it
	}
	leaf := one.Chain()[0]
	key, end := api.FingerprintOf(leaf).String(), leaf.NotAfter.UTC().Format(time.RFC3339)
	p.log.Info("certificate renewed", "file", path, "expires", end, "fingerprint", key)
	detail := fmt.Sprintf("certificate renewed: %s, valid until %s, key %s", path, end, key)
	p.audit.Publish(api.Event{Type: api.EventReload, Detail: detail})
	p.audit.ConfigurationChanged(root, detail)
}
