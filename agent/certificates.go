// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/internal/legacy"
	"github.com/curfew-proxy/curfew/agent/servercert"
	"github.com/curfew-proxy/curfew/gossip/pki"
)

// openIdentity opens this node's key and certificates. A node that has none joins a cluster by its token. Without a token it makes a
// root of its own. That root also issues the gateway's certificate of a node that is in no cluster.
func (p *proxyProcess) openIdentity(ctx context.Context) error {
	dir := filepath.Join(p.initial.State, clusterDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var err error
	p.identity, err = pki.Open(pki.Config{Dir: dir, Name: p.initial.Name, Now: p.clock.Wall, Hosts: p.issuedHosts})
	if err != nil {
		return err
	}
	// Once the root has issued a certificate, clients know the agent by the root.
	if p.usesIssued() && !p.initial.Cluster.Enabled() && p.identity.Gateway() == nil {
		if p.keptCert, err = legacy.GatewayCertificate(p.initial.State); err != nil {
			return err
		}
	}
	if c := p.initial; c.Cluster.Enabled() {
		err := cluster.Enrol(ctx, cluster.Enrolment{Identity: p.identity, Dir: dir, Advertise: c.Cluster.Advertise, Host: c.Host,
			Token: c.Join, Log: p.log})
		if err != nil {
			return err
		}
	}
	if p.identity.Cluster() == "" {
		if err := legacy.CheckNewCluster(p.initial.State); err != nil && p.initial.Cluster.Enabled() {
			return err
		}
		p.log.Info("new root certificate made", "name", p.initial.Name)
		return p.identity.NewRoot()
	}
	if !p.usesIssued() || p.identity.Gateway() != nil {
		return nil
	}
	// The gateway had another certificate until now. It cannot start without one, and no link to an authority is up yet.
	return p.identity.Renew(ctx, func(context.Context, []byte) ([]byte, error) {
		return nil, fmt.Errorf("this node joined with a certificate in tls, so the cluster has issued none for its gateway: "+
			"configure tls again, or move %s away and join with a new token", dir)
	})
}

// usesIssued reports whether the gateway shows a certificate that the cluster's root has issued, not one of the operator.
func (p *proxyProcess) usesIssued() bool {
	return p.keptCert == nil && p.initial.TLS.Certificate == "" && p.config.Load().TLS.Certificate == ""
}

// issuedHosts returns the names for the gateway's certificate; none if the operator has configured one.
func (p *proxyProcess) issuedHosts() []string {
	if !p.usesIssued() {
		return nil
	}
	return p.config.Load().certificateHosts()
}

// openCertificate returns the source of the gateway's certificate.
func (p *proxyProcess) openCertificate() (*servercert.Source, error) {
	cert := &servercert.Source{}
	if p.initial.TLS.Certificate != "" {
		use, err := cert.PrepareAll(p.initial.certificates().Pairs, p.initial.GatewayHost())
		if err == nil {
			use()
		}
		return cert, err
	}
	cert.Use(cmp.Or(p.keptCert, p.identity.Gateway()))
	return cert, nil
}

const (
	renewInterval = time.Minute
	renewRetry    = 5 * time.Second // after the start, when no link is up yet
	renewTimeout  = 10 * time.Second
	warnInterval  = time.Hour
	// gatewayWarning is how long before the end of the gateway's certificate the status warns.
	gatewayWarning = 3 * 24 * time.Hour
)

// renewCertificates renews the certificates of this node that are due, and uses the new ones, until ctx is done.
func (p *proxyProcess) renewCertificates(ctx context.Context) error {
	var warned time.Time
	renew := time.After(renewRetry)
	for {
		changed := p.identity.Changed()
		if p.usesIssued() {
			p.cert.Use(p.identity.Gateway())
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			continue
		case <-renew:
		}
		attempt, cancel := context.WithTimeout(ctx, renewTimeout)
		if err := p.identity.Renew(attempt, p.cluster.AskAuthority); err != nil {
			p.log.Info("certificates not renewed yet", "error", err)
			p.metrics.Cluster("pki", "renewal_failed", 1)
		}
		cancel()
		renew = time.After(renewInterval)
		if s := p.identity.Status(); s.Overdue {
			p.metrics.Cluster("pki", "renewal_overdue", 1)
			if time.Since(warned) > warnInterval {
				warned = time.Now()
				p.log.Warn("the certificate of this node has not been renewed for over a week", "expires", s.Expires)
			}
		}
	}
}
