// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/legacy"
	"github.com/curfew-proxy/curfew/agent/internal/members/succession"
	"github.com/curfew-proxy/curfew/agent/metrics"
	"github.com/curfew-proxy/curfew/agent/servercert"
	"github.com/curfew-proxy/curfew/gossip/pki"
)

// certificates has the certificates that this node shows to other nodes and to clients.
type certificates struct {
	*environment
	node    *pki.Identity
	kept    *tls.Certificate // the gateway's certificate from the first release, or nil
	gateway servercert.Source
	newRoot bool // the node had no certificate at its start, and has joined no cluster
	newKey  bool // the node has joined a cluster at its start
}

// openNode opens this node's key and certificates. A node that has none joins a cluster by its token. Without a
// token it makes a root of its own. That root also issues the gateway's certificate of a node that is in no cluster.
// Running is for chooseName.
func (c *certificates) openNode(ctx context.Context, running bool) error {
	dir := filepath.Join(c.initial.State, clusterDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	identity := pki.Config{Dir: dir, Name: c.initial.Name, Now: c.clock.Wall, Hosts: c.issuedHosts}
	var err error
	c.node, err = pki.Open(identity)
	if err != nil {
		return err
	}
	// Once the root has issued a certificate, clients know the agent by the root.
	if c.usesIssued() && !c.initial.Cluster.Enabled() && c.node.Gateway() == nil {
		if c.kept, err = legacy.GatewayCertificate(c.initial.State); err != nil {
			return err
		}
	}
	oldID := c.node.ID()
	if err := c.enrol(ctx, dir); err != nil {
		return err
	}
	c.newKey = c.node.ID() != oldID

	c.initial.useName(c.chooseName(running)) // after enrol, which can change the ID
	if identity.Name != c.initial.Name {
		c.log.Info("the host has a new name, and the node keeps its own", "name", c.initial.Name, "host", identity.Name)
		identity.Name = c.initial.Name
		if c.node, err = pki.Open(identity); err != nil {
			return err
		}
	}

	if c.node.Cluster() == "" {
		if err := legacy.CheckNewCluster(c.initial.State); err != nil && c.initial.Cluster.Enabled() {
			return err
		}
		c.log.Info("new root certificate made", "name", c.initial.Name)
		c.newRoot = true
		return c.node.NewRoot()
	}
	if !c.usesIssued() || c.node.Gateway() != nil {
		return nil
	}
	// The gateway had another certificate until now. It cannot start without one, and no link to an authority is up yet.
	return c.node.Renew(ctx, func(context.Context, []byte) ([]byte, error) {
		return nil, fmt.Errorf("this node joined with a certificate in tls, so the cluster has issued none for its gateway: "+
			"configure tls again, or move %s away and join with a new token", dir)
	})
}

// usesIssued reports whether the gateway shows a certificate that the cluster's root has issued, not one of the operator.
func (c *certificates) usesIssued() bool {
	return c.kept == nil && c.initial.TLS.Certificate == "" && c.config.Load().TLS.Certificate == ""
}

// issuedHosts returns the names for the gateway's certificate; none if the operator has configured one.
func (c *certificates) issuedHosts() []string {
	if !c.usesIssued() {
		return nil
	}
	return c.config.Load().certificateHosts()
}

// openGateway chooses the gateway's certificate. Call openNode first.
func (c *certificates) openGateway() error {
	if c.initial.TLS.Certificate == "" {
		c.gateway.Use(cmp.Or(c.kept, c.node.Gateway()))
	}
	return useNow(c.prepare(c.initial))
}

const (
	renewInterval = time.Minute
	renewRetry    = 5 * time.Second // after the start, when no link is up yet
	renewTimeout  = 10 * time.Second
	warnInterval  = time.Hour
	// gatewayWarning is how long before the end of the gateway's certificate the status warns.
	gatewayWarning = 3 * 24 * time.Hour
)

// renew renews the certificates of this node that are due, and uses the new ones, until ctx is done.
func (c *certificates) renew(ctx context.Context, node *cluster.Node, m *metrics.Metrics, publish func()) error {
	var warned time.Time
	renew := time.After(renewRetry)
	if s := c.node.Status(); s.Expired && s.Authority {
		renew = time.After(0) // it needs no link for that, and gets none before
	}
	for {
		changed := c.node.Changed()
		if c.usesIssued() && !c.node.Gateway().Leaf.Equal(c.gateway.Chain()[0]) {
			c.gateway.Use(c.node.Gateway())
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
		if err := c.node.Renew(attempt, node.AskAuthority); err != nil {
			c.log.Info("certificates not renewed yet", "error", err)
			m.Cluster("pki", "renewal_failed", 1)
		}
		cancel()
		renew = time.After(renewInterval)
		if s := c.node.Status(); s.Overdue {
			m.Cluster("pki", "renewal_overdue", 1)
			if time.Since(warned) > warnInterval {
				warned = time.Now()
				c.log.Warn("the certificate of this node has not been renewed for over a week", "expires", s.Expires)
			}
		}
	}
}

// prepare checks the operator's certificates in a new configuration.
func (c *certificates) prepare(next *runtimeConfig) (use func(), err error) {
	if next.TLS.Certificate == "" {
		return func() {}, nil
	}
	return c.gateway.PrepareAll(next.Certificates().Pairs, c.initial.GatewayHost())
}

// shown returns what the gateway shows to clients.
func (c *certificates) shown() succession.Gateway { return gatewayOf(&c.gateway, c.config.Load()) }

// wouldShow is shown for another configuration, once all of its keys apply.
func (c *certificates) wouldShow(next *runtimeConfig) succession.Gateway {
	var source servercert.Source
	if use, err := source.PrepareAll(next.Certificates().Pairs, next.GatewayHost()); err == nil {
		use()
		return gatewayOf(&source, next)
	}
	if c.kept != nil {
		source.Use(c.kept)
		return gatewayOf(&source, next)
	}

	root := c.node.Root() // stands for the certificate that it will issue
	return succession.Gateway{Address: next.gateway(), Listen: next.Listen,
		Chain: []*x509.Certificate{root}, Anchor: root}
}

func gatewayOf(source *servercert.Source, c *runtimeConfig) succession.Gateway {
	return succession.Gateway{Address: c.gateway(), Listen: c.Listen,
		Chain: source.Chain(), Anchor: source.Anchor(c.GatewayHost())}
}
