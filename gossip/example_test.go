// SPDX-License-Identifier: Apache-2.0

package gossip_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/test/kit/fakemesh"
)

// Two nodes find each other through a seed, and one asks the other a question.
func Example() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	var running errgroup.Group
	root := issue("root", nil)

	changed := make(chan struct{}, 1)
	start := func(name string, seeds ...string) (*gossip.Cluster, string) {
		carrier := must(mesh.New(mesh.Config{
			Name:     name,
			Listen:   netip.MustParseAddrPort("127.0.0.1:0"),
			Trust:    trust{root: root.Leaf, own: issue(name, root)},
			ResetKey: sha256.Sum256([]byte(rand.Text())), // an agent keeps this secret across restarts
			Observer: fakemesh.Observer{},
			Log:      slog.New(slog.DiscardHandler),
		}))

		node := must(gossip.New(gossip.Config{
			Name:      name,
			Advertise: carrier.LocalAddr(),
			Carrier:   carrier,
			Handler:   greeter{name},
			Seeds:     seeds,
			Changed:   func() { notify(changed) },
			Meta:      func() []byte { return nil },
			Remember:  func([]mesh.Peer) {},
			Removed:   func(string) bool { return false },
			Log:       slog.New(slog.DiscardHandler),
		}))

		running.Go(func() error { return carrier.Run(ctx) })
		running.Go(func() error { return errors.Join(node.Run(ctx), node.Close(), carrier.Close()) })
		return node, carrier.LocalAddr().String()
	}

	_, seed := start("node1")
	node2, _ := start("node2", seed)

	isNode1 := func(m gossip.Member) bool { return m.Name == "node1" && m.State == gossip.Alive }
	for !slices.ContainsFunc(node2.Members(), isNode1) {
		select {
		case <-changed:
		case <-ctx.Done():
			log.Fatal("node2 has not found node1")
		}
	}

	reply := must(node2.Request(ctx, "node1", []byte("hello")))
	fmt.Println(string(reply))

	stop()
	if err := running.Wait(); err != nil {
		log.Fatal(err)
	}

	// Output:
	// node1 has got "hello" from node2
}

// greeter answers requests, and ignores packets and broadcasts.
type greeter struct{ name string }

func (g greeter) Serve(from string, request []byte) ([]byte, error) {
	return fmt.Appendf(nil, "%s has got %q from %s", g.name, request, from), nil
}

func (greeter) Receive(string, []byte)      {}
func (greeter) Gossiped([]byte) (news bool) { return false }

// trust admits each node whose certificate the root has signed. Agents use internal/trust/pki, which also knows expiry and removals.
type trust struct {
	root *x509.Certificate
	own  *tls.Certificate
}

func (t trust) Certificate() (*tls.Certificate, error) { return t.own, nil }
func (t trust) Changed() <-chan struct{}               { return nil }

func (t trust) Verify(chain []*x509.Certificate) (name string, err error) {
	return chain[0].Subject.CommonName, chain[0].CheckSignatureFrom(t.root)
}

// issue makes a key and a certificate for a name. Without an issuer, it makes a root.
func issue(name string, issuer *tls.Certificate) *tls.Certificate {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		log.Fatal(err)
	}

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  issuer == nil,
		BasicConstraintsValid: true,
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: private}
	}

	der := must(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, public, issuer.PrivateKey))
	chain := append([][]byte{der}, issuer.Certificate...)
	return &tls.Certificate{Certificate: chain, PrivateKey: private, Leaf: must(x509.ParseCertificate(der))}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
