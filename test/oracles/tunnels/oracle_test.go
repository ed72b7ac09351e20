// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

var onlyLanes = flag.String("lanes", "", "play only in the lanes whose names have this text, such as connector")

// firstScripts is how many scripts each lane plays in any case. That takes about half a minute.
const firstScripts = 10

// lane plays one script at a time: by one way, to one kind of upstream, over a line of its own.
type lane struct {
	*laptop
	name, way            string // the name is that of its service
	connector            string // that reaches the upstream, or ""
	roundTrip            time.Duration
	upstream             *net.TCPListener
	serverTLS, clientTLS *tls.Config // the first is nil for a plain upstream
	own, plain, local    string      // addresses of the service
	failed               bool
}

// connectorWays are the ways that also have lanes through a connector. It runs at the far end of the lane's line.
var connectorWays = []string{"gateway", "stdio", "up"}

func newLanes(t *testing.T) (lanes []*lane) {
	serverTLS, trust := upstreamTLS(t)
	var services string
	all := slices.Sorted(maps.Keys(ways))
	if harness.TestsThisTree() { // earlier releases have none
		all = append(all, connectorWays...)
	}
	for n, way := range all {
		for i, kind := range []string{"plain-0ms", "tls-0ms", "plain-40ms", "tls-40ms"} {
			l := &lane{name: way + "-" + kind, way: way, roundTrip: time.Duration(i/2) * 40 * time.Millisecond,
				own: harness.SiteAddress(t), plain: harness.SiteAddress(t), upstream: listen(t)}
			name, keys := l.name, []string{"listen: [" + l.own + "]", "plain_listen: [" + l.plain + "]", `tls_min: "1.2"`}
			if n >= len(ways) {
				l.connector, l.roundTrip = l.name, l.roundTrip/2 // the data crosses the line three times
				name, keys = fmt.Sprint("connector", len(lanes)), []string{"connectors: {lane: " + l.connector + "}"}
				l.name = name + "." + l.connector
			}
			if i%2 == 1 {
				l.serverTLS, keys = serverTLS, append(keys, trust)
			}
			services += service(name, l.upstream.Addr().String(), keys...)
			lanes = append(lanes, l)
		}
	}
	site := newSite(t, services, harness.OwnCluster(t))
	for _, l := range lanes {
		l.connectTo(t, site)
	}
	return lanes
}

func (l *lane) connectTo(t *testing.T, site *harness.Agent) {
	l.laptop = newLaptop(t, site, netfault.NewLine(t, l.roundTrip))
	l.clientTLS = l.tlsConfig(l.name)
	if l.connector != "" {
		token := site.ConnectorToken(t, l.connector, "--label", "lane="+l.connector)
		(&harness.Connector{Token: token, Allow: []string{l.upstream.Addr().String()}, Host: l.line.Far}).Start(t)
		site.WaitConnector(t, l.connector)
	}
	switch l.way {
	case "up":
		l.local = l.up()[l.name]
	case "plain":
		site.CreateSession(t, l.name, 12*time.Hour, "--bind-address", l.line.FarIP.String())
	}
}

func listen(t testing.TB) *net.TCPListener {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	l := kit.Must(config.Listen(t.Context(), "tcp", harness.SiteIP(t)+":0"))(t)
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

// play returns what both ends have seen, and their errors.
func (l *lane) play(s script, open way, serverTLS *tls.Config) (seen [2]outcome, errs [2]error) {
	accept := func(*lane, script) (stream, error) {
		_ = l.upstream.SetDeadline(time.Now().Add(kit.Patience))
		tcp, err := l.upstream.AcceptTCP()
		if err != nil {
			return nil, err
		}
		return secured(tcp, tls.Server, serverTLS)
	}
	var playing sync.WaitGroup
	for end, open := range []way{client: open, server: accept} {
		playing.Go(func() {
			stream, err := open(l, s)
			p := player{stream: stream, line: l.line}
			if err == nil {
				p.play(s.steps[end])
			}
			p.note(err)
			seen[end], errs[end] = p.seen, p.err
		})
	}
	playing.Wait()
	return seen, errs
}

// compare plays a script directly and through Curfew.
func (l *lane) compare(s script) error {
	want, errs := l.play(s, direct, nil)
	if a, b := want[client], want[server]; a.Hung || b.Hung || (a.Failed || b.Failed) != s.broken {
		return fmt.Errorf("the direct connection has failed: %+v, %v", want, errs)
	}
	if got, errs := l.play(s, ways[l.way], l.serverTLS); got != want {
		return fmt.Errorf("client and server have seen\n%+v, and directly\n%+v: %v", got, want, errs)
	}
	return nil
}

// What arrives directly arrives through Curfew, and a loss never looks like a normal end.
func TestSameAsADirectConnection(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	lanes := newLanes(t)
	var played atomic.Int64
	var playing sync.WaitGroup
	until := time.Now().Add(harness.Duration())
	turns := make(chan struct{}, 8) // more scripts at once would starve other tests
	for i, l := range lanes {
		if !strings.Contains(l.name, *onlyLanes) {
			continue
		}
		playing.Go(func() {
			seed := harness.Seed() + uint64(i)
			for n := 0; n < firstScripts || time.Now().Before(until); seed += uint64(len(lanes)) {
				s := newScript(seed)
				if l.way == "stdio" && s.has(client, reset) {
					continue
				}
				turns <- struct{}{}
				err := l.compare(s)
				<-turns
				if err != nil {
					t.Errorf("%s, -seed %d, %s: %v\n%v", l.name, seed-uint64(i), s.ending, err, s.steps)
					l.failed = true
					return // a late connection would confuse the next script
				}
				n++
				played.Add(1)
			}
		})
	}
	playing.Wait()
	t.Logf("%d scripts had the same result", played.Load())
	if played.Load() == 0 {
		t.Errorf("no script has passed, with -lanes %q", *onlyLanes)
	}

	harness.Eventually(t, "all connections to end", func() error {
		status, err := lanes[0].site.Control.Status(t.Context())
		if err == nil && status.Connections > 0 {
			err = fmt.Errorf("%d are left", status.Connections)
		}
		return err
	})
	for _, l := range lanes {
		if l.way == "up" && !l.failed {
			l.checkDown()
		}
	}
}

// checkDown ends curfew up while a program holds a connection that the server has closed.
func (l *lane) checkDown() {
	held := l.open(l.local)
	_ = l.upstream.SetDeadline(time.Now().Add(kit.Patience))
	tcp := kit.Must(l.upstream.AcceptTCP())(l.t)
	accepted, err := secured(tcp, tls.Server, l.serverTLS)
	kit.Check(l.t, errors.Join(err, accepted.finish(), held.SetDeadline(time.Now().Add(kit.Patience))))
	_, err = io.ReadAll(held)
	if r := l.run(l.curfew("down")); err != nil || r.Code != 0 {
		l.t.Errorf("%s: curfew down: %+v, after %v", l.name, r, err)
	}
}
