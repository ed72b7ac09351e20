// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package certificates manages the certificates that this node presents to other nodes and to clients. It obtains the
// first ones when the node joins a cluster, renews them, and stores the node's name.
package certificates

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/succession"
	"github.com/curfew-proxy/curfew/agent/host/firstrelease"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Manager has this node's certificates. It is safe for concurrent use after OpenGateway.
type Manager struct {
	Node    *pki.Identity
	Gateway servercert.Source

	config  *settings.Live
	initial *settings.Proxy
	clock   session.Clock
	log     *slog.Logger

	kept    *tls.Certificate // the gateway's certificate from the first release, or nil
	newRoot bool             // the node had no certificate at its start, and has joined no cluster
	newKey  bool             // the node has joined a cluster at its start
}

// New returns a Manager. Call OpenNode next.
func New(live *settings.Live, clock session.Clock, log *slog.Logger) *Manager {
	return &Manager{config: live, initial: live.Initial, clock: clock, log: log}
}

// OpenNode opens this node's key and certificates. A node that has none joins a cluster by its token. Without a
// token it makes a root of its own. That root also issues the gateway's certificate of a node that is in no cluster.
// Running is for chooseName.
func (c *Manager) OpenNode(ctx context.Context, running bool) error {
	dir := c.initial.ClusterDir()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	identity := pki.Config{Dir: dir, Name: c.initial.Name, Now: c.clock.Wall, Hosts: c.issuedHosts}
	var err error
	c.Node, err = pki.Open(identity)
	if err != nil {
		return err
	}
	// Once the root has issued a certificate, clients know the agent by the root.
	if c.usesIssued() && !c.initial.Cluster.Enabled() && c.Node.Gateway() == nil {
		if c.kept, err = firstrelease.GatewayCertificate(c.initial.State); err != nil {
			return err
		}
	}
	oldID := c.Node.ID()
	if err := c.enrol(ctx, dir); err != nil {
		return err
	}
	c.newKey = c.Node.ID() != oldID

	c.initial.UseName(c.chooseName(running)) // after enrol, which can change the ID
	if identity.Name != c.initial.Name {
		c.log.Info("the host was renamed, but the node keeps its name", "name", c.initial.Name, "host", identity.Name)
		identity.Name = c.initial.Name
		if c.Node, err = pki.Open(identity); err != nil {
			return err
		}
	}

	if c.Node.Cluster() == "" {
		if err := firstrelease.CheckNewCluster(c.initial.State); err != nil && c.initial.Cluster.Enabled() {
			return err
		}
		c.log.Info("new root certificate created", "name", c.initial.Name)
		c.newRoot = true
		return c.Node.NewRoot()
	}
	if !c.usesIssued() || c.Node.Gateway() != nil {
		return nil
	}
	// The gateway had another certificate until now. It cannot start without one, and no link to an authority is up yet.
	return c.Node.Renew(ctx, func(context.Context, []byte) ([]byte, error) {
		return nil, fmt.Errorf("this node joined with a certificate in tls, "+
			"so the cluster never issued one for its main port: configure tls again, "+
			"or move %s elsewhere and join with a new token", dir)
	})
}

// usesIssued reports whether the gateway shows a certificate that the cluster's root has issued, not one of the operator.
func (c *Manager) usesIssued() bool {
	return c.kept == nil && c.initial.TLS.Certificate == "" && c.config.Load().TLS.Certificate == ""
}

// issuedHosts returns the names for the gateway's certificate; none if the operator has configured one.
func (c *Manager) issuedHosts() []string {
	if !c.usesIssued() {
		return nil
	}
	return c.config.Load().CertificateHosts()
}

// OpenGateway chooses the gateway's certificate. Call OpenNode first.
func (c *Manager) OpenGateway() error {
	if c.initial.TLS.Certificate == "" {
		c.Gateway.Use(cmp.Or(c.kept, c.Node.Gateway()))
	}

	use, err := c.Prepare(c.initial)
	if err == nil {
		use()
	}
	return err
}

const (
	renewInterval = time.Minute
	renewRetry    = 5 * time.Second // after the start, when no link is up yet
	renewTimeout  = 10 * time.Second
	warnInterval  = time.Hour
	// gatewayWarning is how long before the end of the gateway's certificate the status warns.
	gatewayWarning = 3 * 24 * time.Hour
)

// Renew renews the certificates of this node that are due, and uses the new ones, until ctx is done.
func (c *Manager) Renew(ctx context.Context, node *cluster.Node, counts *counter.Set, publish func()) error {
	var warned time.Time
	renew := time.After(renewRetry)
	if s := c.Node.Status(); s.Expired && s.Authority {
		renew = time.After(0) // it needs no link for that, and gets none before
	}
	for {
		changed := c.Node.Changed()
		if c.usesIssued() && !c.Node.Gateway().Leaf.Equal(c.Gateway.Chain()[0]) {
			c.Gateway.Use(c.Node.Gateway())
			publish()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			continue
		case <-renew:
		}
		attempt, cancel := context.WithTimeout(ctx, renewTimeout)
		if err := c.Node.Renew(attempt, node.AskAuthority); err != nil {
			c.log.Info("certificates not renewed yet", "error", err)
			counts.Inc("renewal_failed")
		}
		cancel()
		renew = time.After(renewInterval)
		if s := c.Node.Status(); s.Overdue {
			counts.Inc("renewal_overdue")
			if time.Since(warned) > warnInterval {
				warned = time.Now()
				c.log.Warn("the certificate of this node has not been renewed for over a week", "expires", s.Expires)
			}
		}
	}
}

// Prepare checks the operator's certificates in a new configuration.
func (c *Manager) Prepare(next *settings.Proxy) (use func(), err error) {
	if next.TLS.Certificate == "" {
		return func() {}, nil
	}
	return c.Gateway.PrepareAll(next.Certificates().Pairs, c.initial.GatewayHost())
}

// Shown returns what the gateway shows to clients.
func (c *Manager) Shown() succession.Gateway { return gatewayOf(&c.Gateway, c.config.Load()) }

// WouldShow is Shown for another configuration, once all of its keys apply.
func (c *Manager) WouldShow(next *settings.Proxy) succession.Gateway {
	var source servercert.Source
	if use, err := source.PrepareAll(next.Certificates().Pairs, next.GatewayHost()); err == nil {
		use()
		return gatewayOf(&source, next)
	}
	if c.kept != nil {
		source.Use(c.kept)
		return gatewayOf(&source, next)
	}

	root := c.Node.Root() // stands for the certificate that it will issue
	return succession.Gateway{Address: next.Gateway(), Listen: next.Listen,
		Chain: []*x509.Certificate{root}, Anchor: root}
}

func gatewayOf(source *servercert.Source, c *settings.Proxy) succession.Gateway {
	return succession.Gateway{Address: c.Gateway(), Listen: c.Listen,
		Chain: source.Chain(), Anchor: source.Anchor(c.GatewayHost())}
}
