// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/gateway/succession"
	"github.com/curfew-proxy/curfew/agent/host/firstrelease"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/shell"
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
		if c.kept, err = firstrelease.GatewayCertificate(c.initial.State); err != nil {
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
		if err := firstrelease.CheckNewCluster(c.initial.State); err != nil && c.initial.Cluster.Enabled() {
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

// problems reports certificates that clients or other nodes will refuse.
func (c *certificates) problems() (list []api.Problem) {
	const about, hint = "certificate", "start an authority; if all are lost for good, see: curfew nodes"
	if c.gateway.Authorities() == nil && !c.usesIssued() { // an issued one lacks them only outside its lifetime
		list = append(list, api.Problem{About: about,
			Text: "the root CA of the gateway's certificate is not known, so psql and others cannot check it",
			Hint: "append the root to the file in tls.certificate"})
	}
	list = append(list, c.renewalProblems()...)
	host, _, _ := net.SplitHostPort(c.config.Load().gateway()) // empty without a gateway
	if c.kept != nil && host != "" && c.gateway.Chain()[0].Equal(c.kept.Leaf) &&
		c.kept.Leaf.VerifyHostname(host) != nil {
		list = append(list, api.Problem{About: about, Text: "the certificate that the agent has kept is not valid for " + host,
			Hint: "delete agent-key.pem in the state directory, and restart; users must then confirm a new fingerprint"})
	}
	s := c.node.Status()
	if s.Expired && !s.Authority {
		return list // no authority can renew them: see cluster.Node.Expired
	}
	if s.Overdue {
		list = append(list, api.Problem{About: about, Hint: hint,
			Text: fmt.Sprintf("this node's certificate has not been renewed for over a week, and expires on %s: no authority of the cluster answers", s.Expires.Format(time.DateOnly))})
	}
	if c.usesIssued() && !s.GatewayExpires.IsZero() && s.GatewayExpires.Sub(c.clock.Wall()) < gatewayWarning {
		list = append(list, api.Problem{About: about, Hint: hint,
			Text: fmt.Sprintf("the gateway's certificate expires on %s, and clients will refuse it then: no authority of the cluster answers", s.GatewayExpires.Format(time.DateTime))})
	}
	return list
}

// renewalProblems reports the operator's certificates that end soon, and changed files that cannot be used.
func (c *certificates) renewalProblems() (list []api.Problem) {
	now := c.config.Load()
	for _, text := range now.Certificates().Problems {
		list = append(list, api.Problem{About: "certificate", Text: text,
			Hint: "correct the files; if they are right as they are, run: curfew reload"})
	}
	if c.usesIssued() {
		return list
	}
	files, ends := now.AllCertificates(), c.gateway.Ending(c.clock.Wall())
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

// seenTokenFile has the hash of the token that cluster.token_file had at the last start.
const seenTokenFile = "seen-token"

// enrol joins a cluster if the node has a secret, or a token that it needs. Dir is the cluster's directory.
func (c *certificates) enrol(ctx context.Context, dir string) error {
	k := c.initial.Cluster
	if !k.Enabled() {
		return c.checkNoMember(dir)
	}
	if k.SecretFile != "" {
		return cluster.Enrol(ctx, cluster.Enrolment{Identity: c.node, Dir: dir, Advertise: k.Advertise,
			Host: c.initial.Host, Secret: c.initial.firstWord(k.SecretFile), Log: c.log})
	}
	if err := cluster.ExpectJoin(c.node, dir); err != nil {
		return err
	}

	// The file stays in place, so its token counts only once. Otherwise it would undo a later join or reset.
	fromFile, mark := c.initial.firstWord(k.TokenFile), filepath.Join(dir, seenTokenFile)
	hash := fmt.Appendf(nil, "%x\n", sha256.Sum256([]byte(fromFile)))
	seen, _ := os.ReadFile(mark)
	token := c.initial.Join
	used := token == fromFile && bytes.Equal(seen, hash) && c.node.Cluster() != ""
	err := cluster.Enrol(ctx, cluster.Enrolment{Identity: c.node, Dir: dir, Advertise: k.Advertise,
		Host: c.initial.Host, Token: token, TokenUsed: used, Log: c.log})
	if err != nil || used || token == "" || fromFile == "" {
		return err
	}
	if err := atomicfile.Write(mark, hash); err != nil { // the agent must start on a full disk
		c.log.Warn("the use of cluster.token_file is not noted: delete that key from the configuration", "error", err)
	}
	return nil
}

// noteJoin must follow reportRestore: whatever the state directory has lost, a new key has promised none of it.
func (c *certificates) noteJoin() error {
	if !c.newKey {
		return nil
	}
	return cluster.NoteJoined(filepath.Join(c.initial.State, clusterDir))
}

// checkNoMember keeps a member without the section cluster from serving beyond the reach of kills.
func (c *certificates) checkNoMember(dir string) error {
	knowsOthers, err := cluster.WasMember(dir)
	if err != nil {
		return err
	}
	joined := c.node.Cluster() != "" && !c.node.Status().Authority
	if !knowsOthers && !joined {
		return nil
	}
	return &api.Error{Code: api.CodeForbidden,
		Message: "this node is a member of a cluster, but its configuration has no cluster section: kills would not reach it",
		Hint: "put the section back; to leave for good, and without the cluster's sessions, run `curfew cluster remove " +
			shell.Args(c.initial.Name) + "` on an authority, and here: rm -r " + shell.Quote(dir)}
}

// isOfLostCluster reports whether a stored session is from a cluster whose directory was deleted here. Kills in that
// cluster no longer reach this node.
func (c *certificates) isOfLostCluster(s *session.Session) bool {
	return c.newRoot && s.Ended == nil && pki.IsID(s.Origin.Node)
}

// Users type a node's name as a part of its services' names, and their local ports depend on those. So a node takes
// the host's name only once for each ID. The privileged process does not read the state, and so does not know of this.

// nameFile is in the state directory.
const nameFile = "name.json"

// nameNote is the content of nameFile.
type nameNote struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Home reveals the clone of a single agent. That of a member gets another ID.
	Home keyhome.Home `json:"home"`
}

// chooseName returns the name of this node, and stores it. Running means that this process takes the place of another
// one, while the agent goes on.
func (c *certificates) chooseName(running bool) string {
	path := filepath.Join(c.initial.State, nameFile)
	var was nameNote
	if data, err := os.ReadFile(path); err == nil {
		_ = json.Unmarshal(data, &was) // a damaged file counts as none
	}

	now := nameNote{ID: c.node.ID(), Name: c.initial.Name,
		Home: keyhome.Home{Host: keyhome.Host(c.initial.Host), Address: c.initial.Name}}
	if info, err := os.Stat(c.initial.State); err == nil {
		now.Home.Inode = info.Sys().(*syscall.Stat_t).Ino
	}

	isClone := !c.initial.Cluster.Enabled() && was.Home.WhyCopy(now.Home) != ""
	keepsName := c.initial.ExplicitName == "" && !isClone
	own, err := c.node.Certificate()
	switch {
	case was.ID == now.ID && was.Name != "" && (running || keepsName):
		now.Name = was.Name
	case was.ID == "" && err == nil && !running && keepsName: // earlier releases have the name only there
		now.Name = own.Leaf.Subject.CommonName
	}

	if now != was {
		data, _ := json.Marshal(now)                         // strings and numbers
		if err := atomicfile.Write(path, data); err != nil { // the agent must start on a full disk
			c.log.Warn("the name of this node is not stored", "error", err)
		}
	}
	return now.Name
}

// useName gives a configuration the name that the node has. Only an explicit other name needs a restart.
func (r *runtimeConfig) useName(name string) {
	r.Name = name

	r.Fixed = slices.DeleteFunc(r.Fixed, func(key string) bool { return key == "name" })
	if r.ExplicitName != "" && r.ExplicitName != name {
		r.Fixed = slices.Insert(r.Fixed, 0, "name")
	}
}
