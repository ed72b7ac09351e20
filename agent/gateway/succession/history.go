// SPDX-License-Identifier: Apache-2.0

package succession

import (
	"crypto/x509"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// historyFile, in the state directory, lets a node also warn of a change that came with a restart or an upgrade.
const historyFile = "gateway.json"

// Gateway is what a node shows to clients.
type Gateway struct {
	Address string // the host:port of url
	Listen  []netip.AddrPort
	Chain   []*x509.Certificate // its own certificate is the first
	Anchor  *x509.Certificate   // see servercert.Source.Anchor
}

// summary says how clients know a gateway.
type summary struct {
	Anchor api.Fingerprint `json:"anchor"`
	Root   api.Fingerprint `json:"root"` // of the cluster
	// Host is the name that clients check. It is empty if they check only a key.
	Host string `json:"host,omitempty"`
	// Trusted means that this system trusts the certificate. Those of the users probably do the same.
	Trusted bool `json:"trusted,omitempty"`
	// Address is that of the Gateway, if the node itself listens on its port.
	Address string `json:"address,omitempty"`
}

// history is the content of historyFile.
type history struct {
	Now summary `json:"now"`
	// Before is what the gateway showed until its last change that concerned users.
	Before  summary   `json:"before,omitzero"`
	Changed time.Time `json:"changed,omitzero"`
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // package config has checked it
	return host
}

func (g Gateway) hasPortOf(address string) bool {
	_, port, _ := net.SplitHostPort(address)
	return slices.ContainsFunc(g.Listen, func(a netip.AddrPort) bool { return strconv.Itoa(int(a.Port())) == port })
}

func (s summary) isSelfMade() bool { return s.Anchor == s.Root }

func (k *Keeper) summarize(g Gateway) summary {
	s := summary{Anchor: api.FingerprintOf(g.Anchor), Root: k.root()}
	if root := api.ClusterRoot(g.Chain); root != nil { // after a reset, the gateway has the old one for a moment
		s.Root = api.FingerprintOf(root)
	}
	if g.hasPortOf(g.Address) {
		s.Address = g.Address
	}
	if s.isSelfMade() || g.Chain[0].VerifyHostname(hostOf(g.Address)) != nil {
		return s
	}

	opts := x509.VerifyOptions{Intermediates: x509.NewCertPool()}
	for _, c := range g.Chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	_, err := g.Chain[0].Verify(opts)

	s.Host = hostOf(g.Address)
	s.Trusted = err == nil
	return s
}

// remember adds the gateway of a view to the history, which is zero at the first look.
func (k *Keeper) remember(v view, h history) history {
	path := filepath.Join(k.cfg.State, historyFile)
	if h.Now == (summary{}) {
		h = k.readHistory(path)
	}

	now := k.summarize(v.gateway)
	hasExpired := v.at.After(v.gateway.Chain[0].NotAfter) // it then leads to no authority, but is no other certificate
	if now == h.Now || hasExpired && now.Root == h.Now.Root {
		return h
	}

	for _, warning := range k.warnings(v, h.Now, v.gateway) {
		k.cfg.Log.Warn("the main port's certificate or address changed", "warning", warning.Text, "hint", warning.Hint)
		h.Before = h.Now
		h.Changed = v.at
	}
	h.Now = now

	data, _ := json.Marshal(h)       // nothing in it can fail to encode
	_ = atomicfile.Write(path, data) // at worst a warning comes twice, and a full disk has its own problem
	return h
}

// readHistory also works without the file: a valid certificate from the root shows that the node has just used it.
func (k *Keeper) readHistory(path string) history {
	var h history
	if data, err := os.ReadFile(path); err == nil && json.Unmarshal(data, &h) == nil {
		return h
	}

	if k.cfg.Node.Status().GatewayExpires.After(k.cfg.Clock.Wall()) {
		return history{Now: summary{Anchor: k.root(), Root: k.root()}}
	}
	return history{}
}
