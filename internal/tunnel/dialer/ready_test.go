// SPDX-License-Identifier: Apache-2.0

package dialer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// startNode serves handshakes as a node of one kind does, and counts its connections. It returns its address. A node
// that is ready, slow or unready then sends its kind.
func startNode(t *testing.T, address, kind string, connections *atomic.Int32) string {
	l, err := net.Listen("tcp", address)
	if err != nil {
		kit.Unavailable(t, "this system lacks a second address on loopback: "+err.Error())
	}
	cfg := &tls.Config{Certificates: []tls.Certificate{selfsigned.Certificate(t, "node")}}
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if kind == "refuses" || kind == "unready" && slices.Contains(hello.SupportedProtos, "if-ready") {
			return nil, errors.New("declined")
		}
		if kind == "slow" {
			time.Sleep(nextAddress * 3 / 2)
		}
		return nil, nil
	}

	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { _ = l.Close() })
	serving.Go(func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			connections.Add(1)
			serving.Go(func() {
				defer raw.Close()
				if kind != "hangs" {
					_, _ = io.WriteString(tls.Server(raw, cfg), kind) // the client reports a failure
				}
				_, _ = io.Copy(io.Discard, raw)
			})
		}
	})
	if kind == "down" {
		_ = l.Close()
	}
	return l.Addr().String()
}

func TestDialPrefersANodeThatIsReady(t *testing.T) {
	// A name lists its own addresses.
	lookupHost = func(_ context.Context, host string) ([]string, error) { return strings.Split(host, "+"), nil }
	t.Cleanup(func() { lookupHost = net.DefaultResolver.LookupHost })

	for row, tc := range []struct {
		targets     string // the nodes of one name are joined by +
		want        string
		target      int
		connections int32
	}{
		{"ready", "ready", 0, 1},
		{"slow", "slow", 0, 1},
		{"unready", "unready", 0, 1},
		{"refuses", "remote error", 0, 1},
		{"unready+ready", "ready", 0, 2},
		{"unready+slow", "slow", 0, 2},
		{"unready slow", "slow", 1, 2},
		{"hangs+unready+ready", "ready", 0, 3},
		{"unready+unready ready", "ready", 1, 3},
		{"down+unready", "unready", 0, 2},
		{"hangs+unready", "unready", 0, 3},
		{"refuses unready", "unready", 1, 4},
		{"down refuses", "connection refused", 0, 2},
	} {
		t.Run(tc.targets, func(t *testing.T) {
			t.Parallel()
			var connections atomic.Int32
			config := func(ifReady bool) *tls.Config {
				cfg := &tls.Config{InsecureSkipVerify: true}
				if ifReady {
					cfg.NextProtos = []string{"if-ready"}
				}
				return cfg
			}
			nodes := Nodes{Direct: true}
			for target, name := range strings.Fields(tc.targets) {
				var ips []string
				port := "0"
				for i, kind := range strings.Split(name, "+") {
					// Each node has an address of its own, so that no other gets the port of one that is down.
					ips = append(ips, fmt.Sprintf("127.%d.%d.%d", row+1, 77+target, i+1))
					_, port, _ = net.SplitHostPort(startNode(t, ips[i]+":"+port, kind, &connections))
				}
				nodes.Targets = append(nodes.Targets, Target{strings.Join(ips, "+") + ":" + port, config})
			}

			outcome, err := nodes.Dial(t.Context())
			got := fmt.Sprint(err)
			if err == nil {
				defer outcome.Conn.Close()
				kind := make([]byte, 16)
				n, _ := outcome.Conn.Read(kind)
				got = string(kind[:n])
			}
			right := got == tc.want || err != nil && strings.Contains(got, tc.want) && outcome.Refused
			if !right || outcome.Target != tc.target || connections.Load() > tc.connections {
				t.Errorf("got %q at target %d with %d connections, want %+v", got, outcome.Target, connections.Load(), tc)
			}
		})
	}
}
