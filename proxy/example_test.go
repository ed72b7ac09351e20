// SPDX-License-Identifier: Apache-2.0

//go:build linux

package proxy_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/test/kit/fakeagent"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// The proxy relays a client whose key has a session. When the session ends, so does the connection.
func Example() {
	upstream := must(net.Listen("tcp", "127.0.0.1:0"))
	defer upstream.Close()
	go echo(upstream)

	// A sign-in gives the key of the client a session.
	sessions := must(session.NewTable(session.TableConfig{Clock: hostclock.Clock{}, Observer: aborter{}}))
	clientKey := must(selfsigned.Client())
	signIn := session.Session{Identity: session.Identity{Subject: "alice"}, Key: session.KeyOf(clientKey.Leaf)}
	alice := must(sessions.Create(signIn, time.Hour))

	const address = "127.0.0.1:0"
	serverKey := must(selfsigned.Client())
	p := must(proxy.New(proxy.Config{
		Services: []proxy.Service{
			{Name: "echo", Listen: []string{address}, Upstream: proxy.Upstream{Address: upstream.Addr().String()}},
		},
		Sessions: sessions,
		Policy:   allowAll{},
		Gate:     tableGate{sessions},
		Observer: printer{},
		Clock:    hostclock.Clock{},
		Agent:    &fakeagent.Agent{Cert: serverKey},
		Limits:   proxy.Limits{Handshake: 10 * time.Second, Unauthenticated: 16, UnauthenticatedPerSource: 16},
	}))

	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- p.Run(ctx) }()

	// A real client also checks the proxy's certificate.
	config := &tls.Config{Certificates: []tls.Certificate{clientKey}, InsecureSkipVerify: true}
	conn := must(tls.Dial("tcp", p.Addrs()[address].String(), config))
	defer conn.Close()

	answer := make([]byte, must(io.WriteString(conn, "hello")))
	must(io.ReadFull(conn, answer))
	fmt.Printf("the upstream answers: %s\n", answer)

	must(sessions.End(alice.ID, session.End{Reason: session.ReasonKilled}))
	if _, err := conn.Read(answer); err != nil {
		fmt.Println("the connection has ended")
	}

	stop()
	if err := <-stopped; err != nil {
		log.Fatal(err)
	}

	// Output:
	// alice connects to echo
	// the upstream answers: hello
	// the connection has ended
}

// allowAll is a policy under which each session may use each service.
type allowAll struct{}

func (allowAll) Authorize(session.Session, string, netip.AddrPort) (decision string, err error) {
	return "", nil
}

// tableGate binds a connection to its session in the table. The agent's gate also binds its sockets in the kernel.
type tableGate struct{ table *session.Table }

func (g tableGate) Register(c *session.Connection, _, _ *net.TCPConn) (func(session.Reason, error), error) {
	if _, _, err := g.table.Attach(c); err != nil {
		return nil, err
	}
	return func(session.Reason, error) { g.table.Detach(c) }, nil
}

func (tableGate) RegisterUpstream(*session.Connection, *net.TCPConn) (func(), error) {
	return func() {}, nil
}

// aborter ends the connections of a session in user space.
type aborter struct{ session.NoObserver }

func (aborter) Ended(e session.Ending) {
	for _, c := range e.Conns {
		c.Relay.Abort()
	}
}

// printer is an observer. The agent's own writes the log, the metrics and the audit trail.
type printer struct{}

func (printer) Refused(r proxy.Refused) { fmt.Println("refused:", r.Reason) }

func (printer) Relayed(r proxy.Relayed) {
	fmt.Println(r.Session.Identity.Subject, "connects to", r.Connection.Service)
}

// echo sends the data of one client back to it.
func echo(l net.Listener) {
	conn := must(l.Accept())
	defer conn.Close()

	_, _ = io.Copy(conn, conn) // ends with the proxy's reset
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
