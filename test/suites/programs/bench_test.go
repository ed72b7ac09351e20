// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// BenchmarkKill compares the ways to authenticate, each on a new TLS connection and by turns. It then repeats that
// while 16 connections send wrong tokens, and while they send requests without any token.
func BenchmarkKill(b *testing.B) {
	s := newSite(b, 1)
	node, plain := s.Nodes[0], s.transport(b, 0)
	laptop := node.NewLaptop(b)
	laptop.SignInWithToken(b, node.Gateway, s.issuer.Token(b, "carol", nil))
	withKey := plain.Clone()
	withKey.TLSClientConfig.Certificates = laptop.Credentials(b).TLS(b, "").Certificates

	type way struct {
		name, token string
		transport   *http.Transport
	}
	ways := []way{{"certificate", "", withKey}, {"secret", soar, plain}, {"jwt", s.workloadToken(b, nil), plain}}
	forged := harness.NewIssuer(b).Token(b, "chat", map[string]any{"aud": "api"})

	for _, flood := range []way{{name: "quiet"}, {"no-token", "", plain}, {"wrong-secrets", "wrong", plain}, {"forged-jwts", forged, plain}} {
		b.Run(flood.name, func(b *testing.B) {
			if flood.transport != nil {
				startFlood(b, node.Gateway, flood.token, flood.transport)
			}

			took := map[string][]float64{}
			for round := range 101 {
				for _, w := range ways {
					user := fmt.Sprint(flood.name, w.name, round)
					key := sha256.Sum256([]byte(user))
					kit.Must(node.Control.CreateSession(b.Context(),
						api.CreateSessionRequest{Subject: user, TTL: api.Seconds(time.Hour), Key: key}))(b)
					client := clientOf(b, node.Gateway, w.token, w.transport)

					began := time.Now()
					kit.Must(client.Kill(b.Context(), api.KillRequest{Subject: user}))(b)
					took[w.name] = append(took[w.name], time.Since(began).Seconds()*1000)
				}
			}

			b.ReportMetric(0, "ns/op") // not useful
			for name, times := range took {
				slices.Sort(times)
				b.ReportMetric(times[len(times)/2], "ms-"+name)
			}
		})
	}
}

// clientOf returns a client with connections of its own.
func clientOf(b *testing.B, node, token string, model *http.Transport) *control.Client {
	transport := model.Clone()
	b.Cleanup(transport.CloseIdleConnections)
	return kit.Must(control.NewTokenClient(control.TokenConfig{Nodes: []string{node}, Token: token, Transport: transport}))(b)
}

// startFlood sends refused requests as fast as the agent responds, until the benchmark ends.
func startFlood(b *testing.B, node, token string, transport *http.Transport) {
	var senders sync.WaitGroup
	b.Cleanup(senders.Wait)

	for range 16 {
		client := clientOf(b, node, token, transport)
		senders.Go(func() {
			for sent := 0; sent < 1_000_000 && b.Context().Err() == nil; sent++ {
				_, _ = client.Me(b.Context())
			}
		})
	}
}
