// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// upstreams are the servers behind the agents. They listen on the loopback interface of the test. Each node reaches
// them through taps on its own loopback interface, which use the same ports.
type upstreams struct {
	rec       *recorder
	postgres  string
	ssh       *peers.SSH
	websocket string
	stream    string // the command of an SSH session connects to it

	replies sync.Map // from the ID of an open connection to the moment when PostgreSQL last answered with a frame
}

func startUpstreams(t *testing.T, rec *recorder) *upstreams {
	u := &upstreams{rec: rec, postgres: peers.SecurePostgres(t).Addr, ssh: peers.OpenSSH(t)}
	createLedger(t, u.postgres)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ws, err := websocket.Accept(w, r, nil); err == nil {
			defer ws.CloseNow()
			conn := websocket.NetConn(context.Background(), ws, websocket.MessageBinary)
			u.serveStream(bufio.NewReader(unmasked{conn}), conn, r.RemoteAddr)
		}
	}))
	t.Cleanup(web.Close)
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, l, func(c net.Conn) {
		in := bufio.NewReader(c)
		if line, err := in.ReadString('\n'); err == nil { // $SSH_CONNECTION
			u.serveStream(in, c, strings.Fields(line)[0]+":0")
		}
	})
	u.websocket, u.stream = web.Listener.Addr().String(), l.Addr().String()
	return u
}

// unmasked drops the bytes that come with an error. The websocket library leaves them masked if a client is cut off
// within a message.
type unmasked struct{ io.Reader }

func (u unmasked) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	if err != nil {
		return 0, err
	}
	return n, nil
}

// tapSource returns the address from which the taps of a node connect. It tells a server the node.
func tapSource(node int) net.IP { return net.IPv4(127, 0, 1, byte(node)) }

// serveStream receives frames. From the first one on, it also sends frames of its own, without waiting for the client.
func (u *upstreams) serveStream(in *bufio.Reader, out io.WriteCloser, peer string) {
	node := int(netip.MustParseAddrPort(peer).Addr().As4()[3])
	var sender sync.WaitGroup
	defer sender.Wait()
	defer out.Close()
	id := -1
	for {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		first := id < 0
		if id = u.receive(id, line, node); first && id >= 0 {
			own := id
			sender.Go(func() { sendFrames(out, own) })
		}
	}
}

// receive notes a line that has reached an upstream. The first good frame names the connection; until then, id is -1.
// If that frame is damaged, the next one is out of order.
func (u *upstreams) receive(id int, line []byte, node int) int {
	f, err := decodeFrame(line)
	switch {
	case err == nil:
		if id < 0 {
			id = f.connection
		}
		u.rec.arrived(id, f, toUpstream, node)
	case id >= 0:
		u.rec.damaged(id, fmt.Sprint("at the upstream, ", err))
	}
	return id
}

// sendFrames sends frames until a write fails.
func sendFrames(out io.Writer, id int) {
	for n := 0; ; n++ {
		if _, err := out.Write(frame{id, n, now()}.encode()); err != nil {
			return
		}
		time.Sleep(*pauseFlag)
	}
}

// addTaps lets the agent on a host reach the upstreams.
func (u *upstreams) addTaps(t *testing.T, host *network.Host, node int) {
	for _, addr := range []string{u.ssh.Addr, u.websocket} {
		listenOn(t, host, addr, func(c net.Conn) { forward(c, addr, node, io.Discard, io.Discard) })
	}
	// PostgreSQL forgets an open transaction at a cut, so its tap notes what arrives.
	listenOn(t, host, u.postgres, func(c net.Conn) {
		id := -1
		forward(c, u.postgres, node,
			&frameFinder{found: func(line []byte) { id = u.receive(id, line, node) }},
			&frameFinder{found: func(line []byte) {
				if f, err := decodeFrame(line); err == nil { // otherwise the client notices
					u.replies.Store(f.connection, now())
				}
			}})
	})
}

func listenOn(t *testing.T, host *network.Host, addr string, handle func(net.Conn)) {
	l := kit.Must(host.Listen(addr))(t)
	peers.Serve(t, l, handle)
}

// forward relays an agent's connection to a server. The writers get the data of each direction before its receiver.
func forward(agent net.Conn, addr string, node int, requests, replies io.Writer) {
	server, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: tapSource(node)}}).Dial("tcp", addr)
	if err != nil {
		return
	}
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(agent, io.TeeReader(server, replies)) // any end is passed on
		_ = agent.(*net.TCPConn).CloseWrite()                // what the agent still sends must be seen
	})
	_, _ = io.Copy(server, io.TeeReader(agent, requests))
	_ = server.Close()
	back.Wait()
}
