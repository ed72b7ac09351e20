// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// keyOf returns what a thief finds in the directory of a connector.
func keyOf(t testing.TB, c *harness.Connector) tls.Certificate {
	var state struct{ Key, Certificate []byte }
	body, err := os.ReadFile(filepath.Join(c.Dir, "connector.json"))
	kit.Check(t, errors.Join(err, json.Unmarshal(body, &state)))
	key, keyErr := x509.ParseECPrivateKey(state.Key)
	leaf, err := x509.ParseCertificate(state.Certificate)
	kit.Check(t, errors.Join(keyErr, err))
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

func thiefsTLS(key tls.Certificate, serverName string, protocols ...string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{key}, ServerName: serverName,
		NextProtos: protocols}
}

// greet sends a Hello as a thief. The connection lasts until the end of the test.
func (m *member) greet(key tls.Certificate, hello dialout.Hello) (_ *tls.Conn, w dialout.Welcome) {
	conn := kit.Must(tls.Dial("tcp", m.Gateway, thiefsTLS(key, "", dialout.ALPN)))(m.t)
	m.t.Cleanup(func() { conn.Close() })
	kit.Check(m.t, errors.Join(conn.SetDeadline(time.Now().Add(kit.Patience)), dialout.Send(conn, hello),
		dialout.Receive(conn, dialout.MaxFromMember, &w)))
	return conn, w
}

func TestAStolenKeyOpensNoSessionAndNoOtherHost(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newMember(t, harness.Config{Services: service("echo", up), Extra: "admins: [{allow: true, roles: [view, kill]}]"})
	m.connect("b", allowing(up))
	robbed := m.connect("a", allowing(up))
	key := keyOf(t, robbed)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: thiefsTLS(key, ""), DisableKeepAlives: true}}
	for _, route := range []string{"GET " + api.PathCatalog, "GET " + api.PathAdmin + "v1/sessions",
		"POST " + api.PathAdmin + "v1/sessions", "POST " + api.PathAdmin + "v1/kill"} {
		method, path, _ := strings.Cut(route, " ")
		req, _ := http.NewRequest(method, "https://"+m.Gateway+path, strings.NewReader(`{"all": true}`))
		resp := kit.Must(web.Do(req))(t)
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized && !strings.Contains(string(body), api.CodeUnknownKey) {
			t.Errorf("%s: %s %s", route, resp.Status, body)
		}
	}
	conn, err := tls.Dial("tcp", m.Gateway, thiefsTLS(key, "echo.b", "curfew"))
	if !probe.IsEnd(t, err) && !probe.IsCut(t, conn) {
		t.Error("the key opens a service")
	}
	if _, w := m.greet(selfsigned.Certificate(t, "b"), dialout.Hello{Spare: true}); w.Error == "" || w.Members != nil {
		t.Errorf("a stranger gets %+v", w)
	}

	if _, w := m.greet(key, dialout.Hello{Spare: true}); !w.Duplicate {
		t.Errorf("beside the running connector, the key gets %+v", w)
	}
	harness.Signal(t, robbed.PID(), syscall.SIGKILL)
	<-robbed.Process.Exited()

	chatty, welcome := m.greet(key, dialout.Hello{Spare: true})
	if welcome.Error != "" {
		t.Fatalf("the key gets no spare: %+v", welcome)
	}
	kit.Check(t, dialout.Send(chatty, dialout.Answer{}))
	_, _ = probe.ReadToEnd(t, chatty) // a spare may not send without a request
	refused := 0
	for range 300 {
		if _, w := m.greet(key, dialout.Hello{Spare: true}); w.Error != "" {
			refused++
		}
	}
	if refused == 0 {
		t.Error("one name has got 300 spares")
	}
	kit.Check(t, m.try("echo.b"))
}

func TestATokenGivesOnlyItsNamesAndLabels(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	join := func(token, name string) *harness.Connector {
		return (&harness.Connector{Token: token, Name: name, Allow: []string{up}}).Start(t)
	}
	fleet := m.ConnectorToken(t, "web*", "--label", "env=dev", "--uses", "2")
	join(fleet, "web1")
	web2 := join(fleet, "web2")
	m.WaitConnector(t, "web1", "web2")
	failsWith(t, join(fleet, "web1"), "belongs to another host")
	failsWith(t, join(m.ConnectorToken(t, "web1"), ""), "belongs to another host")
	failsWith(t, join(fleet, "web3"), "its name limit of 2")
	failsWith(t, join(m.ConnectorToken(t, "*"), m.Name), "a node is already named")
	failsWith(t, join(m.MustCurfew(t, "cluster", "token").Stdout, ""), "is for a node")
	_, w := m.greet(selfsigned.Certificate(t, "x"), dialout.Hello{Join: &dialout.Join{Token: fleet, Name: "db1"}})
	if !strings.Contains(w.Error, "the token is for the name web*") {
		t.Errorf("another name: %+v", w)
	}
	forged := kit.Must(dialout.ParseToken(fleet))(t)
	forged.Grant.Labels["env"] = "prod"
	failsWith(t, join(forged.Text(), "web4"), "corrupt")

	m.WaitOutput(t, "or the ID of one", "cluster", "withdraw", strings.Repeat("0", 32))
	m.MustCurfew(t, "cluster", "withdraw", forged.Grant.ID)
	failsWith(t, join(fleet, "web5"), "withdrawn")
	conn := m.open("echo.web1")
	m.MustCurfew(t, "cluster", "withdraw", "--remove", fleet)
	probe.MustBeCut(t, conn) // at once, because the exit of its connector would end it, too

	if _, w := m.greet(keyOf(t, web2), dialout.Hello{Renew: true}); w.Certificate != nil {
		t.Errorf("the connectors of the token go on: %+v", w)
	}
	failsWith(t, web2, "was removed")
	m.WaitOutput(t, "No connector named wbe1 is listed", "cluster", "remove", "--connector", "wbe1")
}

func TestRemovalEndsAConnectorEverywhere(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	first := newSite(t, service("echo", up))
	c := first.connect("a", allowing(up))
	first.connect("b", allowing(up))
	second := first.add()
	second.WaitConnector(t, "a", "b")
	for range 2 { // a name can be removed again
		key, other := keyOf(t, c), second.open("echo.b")
		conns := []*tls.Conn{first.open("echo.a"), second.open("echo.a")}
		first.MustCurfew(t, "cluster", "remove", "a", "--wait", harness.Timeout.String())
		probe.MustBeCut(t, conns[0])
		probe.MustBeCut(t, conns[1])
		probe.MustWork(t, other)
		if !second.refuses("echo.a") {
			t.Error("a member serves the removed connector")
		}
		failsWith(t, c, "was removed")
		failsWith(t, c.Start(t), "was removed")
		failsWith(t, (&harness.Connector{Token: c.Token, Allow: c.Allow}).Start(t), "older than the removal")
		c = first.connect("a", *c)
		second.WaitConnector(t, "a")
		for _, hello := range []dialout.Hello{{Spare: true}, {Renew: true}} {
			if _, w := second.greet(key, hello); !strings.Contains(w.Error, "removed") {
				t.Errorf("the old key gets %+v", w)
			}
		}
	}
	first.WaitOutput(t, "connector-removed", "audit", "--service", "echo.a")

	second.Kill(t)
	if r := first.Curfew(t, "cluster", "remove", "b"); r.Code != 3 || !strings.Contains(r.Stderr, second.Name) {
		t.Errorf("with a silent member: %+v", r)
	}
	second.Run(t)
	if !second.refuses("echo.b") {
		t.Error("a member serves a connector that was removed while it was down")
	}
	second.lists("echo.a")
}
