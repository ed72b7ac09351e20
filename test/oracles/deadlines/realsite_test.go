// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Each host has a network namespace with these addresses. Its clients run there, too, so no partition stops them.
const (
	gateway     = "127.0.0.1:8443"
	clockServer = "127.0.0.1:9001"
	engineAddr  = "127.0.0.1:9002"
)

// realSite is a cluster of real agents. Its users sign in with tokens.
type realSite struct {
	engineServer
	harness.Cluster
	t       *testing.T
	issuer  *harness.Issuer
	keys    map[string]tls.Certificate // by user
	stopped [hosts]bool
	cutOff  [hosts]bool
}

func startRealSite(t *testing.T) *realSite {
	s := &realSite{t: t, issuer: harness.NewIssuer(t), keys: map[string]tls.Certificate{}}
	s.Net = harness.NewNetwork(t, hosts)

	for i, host := range s.Net.Hosts {
		l, err := host.Listen(clockServer)
		kit.Check(t, err)
		peers.Serve(t, l, sendTheTime)

		l, err = host.Listen(engineAddr)
		kit.Check(t, err)
		server := &http.Server{Handler: s}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })

		c := s.config(i, firstSettings(inRealTime))
		if i > 0 {
			c.Args = []string{"--join", s.Token(t)}
		}
		s.Nodes = append(s.Nodes, &harness.Node{Agent: harness.Start(t, c), Host: host})
		s.Nodes[i].Args = nil
	}
	s.WaitJoined(t, s.Nodes...)
	return s
}

// sendTheTime lets a client see how late data has passed, however slowly the test runs. It is no activity.
func sendTheTime(c net.Conn) {
	go func() {
		_, _ = io.Copy(io.Discard, c)
		c.Close()
	}()
	for binary.Write(c, binary.BigEndian, time.Now().UnixNano()) == nil {
		time.Sleep(precision)
	}
}

func (s *realSite) config(host int, set settings) harness.Config {
	c := harness.Config{Gateway: gateway, Host: s.Net.Hosts[host], Extra: fmt.Sprintf(`
cluster: {listen: '%s:7946'}
sessions: {absolute_timeout: %s, idle_timeout: %s}
`, s.Net.Addr(host), set.absolute, set.idle) + s.issuer.YAML()}

	for _, i := range []int{plain, timed, granted, onCall} {
		c.Services += fmt.Sprintf("  - name: %s\n    upstream: %s\n    allow: '%s'\n    absolute_timeout: %s\n",
			serviceNames[i], clockServer, set.rules[i], set.limits[i])
		c.Services += "    partition: available\n" // a node that is cut off must keep the same times
	}
	c.Services += fmt.Sprintf("    opa:\n      url: http://%s/v1/data/allow\n      cache: %s\n      timeout: %s\n",
		engineAddr, inRealTime.every, inRealTime.timeout)
	if harness.TestsThisTree() { // earlier releases lack the keys
		c.Extra += "grants: [{name: prod, max: 1h}]\n"
		c.Services += fmt.Sprintf("      revalidate: {every: %s, grace: %s}\n", inRealTime.every, inRealTime.grace)
	}
	return c
}

func (s *realSite) dial(user string, host int, service string) net.Conn {
	if _, known := s.keys[user]; !known {
		key := kit.Must(selfsigned.Client())(s.t)
		s.keys[user] = key
	}

	tcp := kit.Must(s.Net.Hosts[host].Dial("", gateway, harness.Timeout))(s.t)
	return tls.Client(tcp, &tls.Config{ServerName: service, InsecureSkipVerify: true,
		Certificates: []tls.Certificate{s.keys[user]}})
}

func (s *realSite) signIn(user string, host int) error {
	token := s.issuer.Token(s.t, user, map[string]any{"iat": time.Now().Unix() + 1}) // the session counts from iat at most

	conn := s.dial(user, host, "")
	defer conn.Close()
	client := http.Client{Transport: &http.Transport{
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}}
	answer, err := client.Post("https://"+gateway+api.PathLoginToken, "application/json",
		strings.NewReader(fakeprovider.JSON(s.t, api.LoginToken{Token: token})))
	if err != nil {
		return err
	}
	defer answer.Body.Close()

	if body, _ := io.ReadAll(answer.Body); answer.StatusCode >= http.StatusBadRequest {
		return errors.New(string(body))
	}
	return nil
}

type realStream struct {
	worker
	conn net.Conn
}

func (s *realSite) connect(user string, host, service int) stream {
	began := time.Now()
	stream := &realStream{conn: s.dial(user, host, serviceNames[service])}
	if !stream.receive() {
		return stream
	}

	stream.worked = moment{first: began, last: time.Now()}
	stream.begin(s.t.Context(), inRealTime.unit/5, func() { _, _ = stream.conn.Write([]byte("work")) })
	go stream.receiveAll()
	return stream
}

func (s *realStream) receiveAll() {
	for s.receive() {
	}
}

func (s *realStream) receive() bool {
	var sent int64
	if err := binary.Read(s.conn, binary.BigEndian, &sent); err != nil {
		if probe.StateOf(err) == probe.Ended {
			s.noteEnd()
		}
		return false
	}

	s.notePassed(time.Unix(0, sent))
	return true
}

func (s *realStream) close() {
	s.noteEnd()
	s.conn.Close()
}

func (s *realSite) reload(next settings) {
	for i, n := range s.Nodes {
		n.Configure(s.t, s.config(i, next))
		if !s.stopped[i] {
			n.Reload(s.t)
		}
	}
}

func (s *realSite) setNetwork(host int, connected bool) {
	if !connected {
		kit.Check(s.t, netfault.Split(s.Net, host))
	} else if s.cutOff[host] {
		kit.Check(s.t, netfault.Unite(s.Net, host))
	}
	s.cutOff[host] = !connected
}

func (s *realSite) stop(host int, orderly bool) {
	if orderly {
		s.Nodes[host].Stop(s.t)
	} else {
		s.Nodes[host].Kill(s.t)
		s.t.Cleanup(func() { // only a start removes what the agent has left in the kernel
			if s.stopped[host] {
				s.start(host, false)
			}
		})
	}
	s.stopped[host] = true
}

// start cannot give the host new clocks, so a reboot only empties its run directory.
func (s *realSite) start(host int, rebooted bool) {
	n := s.Nodes[host]
	if rebooted {
		kit.Check(s.t, os.RemoveAll(n.RunDir()))
	}

	n.Launch(s.t)
	harness.Eventually(s.t, "the agent to answer", func() error {
		_, err := n.Control.Status(context.Background())
		return err
	})
	s.stopped[host] = false
}

func (s *realSite) awaitCluster() {
	s.WaitJoined(s.t, s.Nodes...)
	for _, n := range s.Nodes {
		n.WaitReady(s.t)
	}
	time.Sleep(inRealTime.slack) // the model's bound for news
}
