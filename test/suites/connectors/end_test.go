// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"encoding/binary"
	"errors"
	"net"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// closedHost accepts no connection from outside. It has a connector called web17, sshd, PostgreSQL and a listener.
type closedHost struct {
	*member
	line     *netfault.Line
	sshd     *peers.SSH
	postgres string
	raw      *net.TCPListener
}

func newClosedHost(t *testing.T) *closedHost {
	h := &closedHost{line: netfault.NewLine(t, 0)}
	kit.Check(t, h.line.Far.Do(func() error {
		h.sshd, h.postgres = peers.OpenSSH(t), peers.Postgres(t)
		return exec.Command("nft", `add table inet t; add chain inet t in { type filter hook input priority 0; };`+
			`add rule inet t in iifname != "lo" tcp flags & (syn | ack) == syn drop`).Run()
	}))
	var err error
	h.raw, err = h.line.Far.Listen("0.0.0.0:7000")
	kit.Check(t, err)
	t.Cleanup(func() { h.raw.Close() })
	_, err = net.DialTimeout("tcp", h.line.FarIP.String()+":7000", 300*time.Millisecond)
	if probe.StateOf(err) != probe.Hangs {
		t.Fatalf("the host does not drop connections: %v", err)
	}
	h.member = newSite(t, service("ssh", h.sshd.Addr, "protocol: ssh")+service("db", h.postgres, "protocol: postgres")+
		service("raw", "127.0.0.1:7000"))
	h.connect("web17", harness.Connector{Host: h.line.Far, Allow: []string{h.sshd.Addr, h.postgres, "127.0.0.1:7000"}})
	return h
}

// pair returns both ends of a connection to the listener.
func (h *closedHost) pair(user harness.Credentials) (client, server net.Conn) {
	client, err := h.dial(user, "raw.web17")
	kit.Check(h.t, errors.Join(err, h.raw.SetDeadline(time.Now().Add(kit.Patience))))
	server, err = h.raw.Accept()
	kit.Check(h.t, err)
	h.t.Cleanup(func() { server.Close() })
	kit.Check(h.t, server.SetDeadline(time.Now().Add(kit.Patience)))
	return client, server
}

// startClients logs in with ssh and psql. Both then print a line now and then.
func (h *closedHost) startClients(user harness.Credentials) []*peers.Process {
	psql := h.psql(user, "db.web17", "user=postgres", `SELECT 'tick' \watch 0.2`)
	ssh := h.sshd.Command(h.t, []string{"openssl s_client -quiet -connect", h.Gateway, "-servername ssh.web17",
		"-cert", user.Cert, "-key", user.Key}, "while echo tick; do sleep 0.2; done")
	ssh.Env = h.NewLaptop(h.t).Environ()
	clients := []*peers.Process{peers.Start(h.t, psql), peers.Start(h.t, ssh)}
	for _, p := range clients {
		harness.WaitText(h.t, "tick", p.Output)
	}
	return clients
}

// serverSockets returns the connections that the servers have.
func (h *closedHost) serverSockets() (out []byte) {
	kit.Check(h.t, h.line.Far.Do(func() (err error) {
		out, err = exec.Command("ss", "-Htn", "state", "established", "src", "127.0.0.1").Output()
		return err
	}))
	return out
}

// exchangeTimes sends the time all the time. When the connection ends, it reports the last time that the peer has sent.
func exchangeTimes(t testing.TB, conn net.Conn) <-chan time.Time {
	last := make(chan time.Time, 1)
	go func() {
		for binary.Write(conn, binary.BigEndian, time.Now().UnixNano()) == nil {
			time.Sleep(2 * time.Millisecond)
		}
	}()
	var sent int64
	go func() {
		var err error
		for err == nil {
			err = binary.Read(conn, binary.BigEndian, &sent)
		}
		if sent == 0 || probe.StateOf(err) != probe.Ended {
			t.Errorf("the last time is %d, and the error %v", sent, err)
		}
		last <- time.Unix(0, sent)
	}()
	return last
}

// checkEnd opens connections of a user, and calls end. No byte may pass after the instant that it returns.
func (h *closedHost) checkEnd(user harness.Credentials, end func() time.Time) {
	clients := h.startClients(user)
	client, server := h.pair(user)
	streams := []<-chan time.Time{exchangeTimes(h.t, client), exchangeTimes(h.t, server)}
	uploader, slow := h.pair(user)
	go func() { _, _ = uploader.Write(make([]byte, 64<<20)) }()

	kit.Eventually(h.t, "all buffers are full", func() bool { return tcpstate.Of(uploader).PeerFull })
	ended := end()
	arrived := tcpstate.Of(slow).Unread

	for _, last := range streams {
		if late := (<-last).Sub(ended); late > 0 {
			h.t.Errorf("bytes have passed that were sent %v after the end", late)
		}
	}
	for _, p := range clients {
		exits(h.t, p)
	}
	kit.Eventually(h.t, "the servers see the end", func() bool { return len(h.serverSockets()) == 0 })
	if got, err := probe.ReadToEnd(h.t, slow); len(got) > arrived || !errors.Is(err, syscall.ECONNRESET) {
		h.t.Errorf("a slow server had %d bytes at the end, and has read %d and the error %v", arrived, len(got), err)
	}
}

func TestNothingPassesAfterAKill(t *testing.T) {
	t.Parallel()
	h := newClosedHost(t)
	h.checkEnd(h.alice, func() time.Time {
		if kill, r := h.KillJSON(t, "--service", "db.web17"); !kill.Verified || kill.Destroyed != 4 {
			t.Errorf("%+v", r)
		}
		return time.Now()
	})

	_, bob := h.CreateSession(t, "bob", time.Hour)
	client, server := h.pair(bob)
	go peers.Echo(server)
	probe.MustWork(t, client)
	defer h.line.Pause()()
	if kill, r := h.KillJSON(t, "--subject", "bob"); r.Code != 0 || !kill.Verified || kill.Destroyed != 1 {
		t.Errorf("with a connector that is off: %+v", r)
	}
}

func TestNothingPassesAfterADeadlineWithTheProxyStopped(t *testing.T) {
	t.Parallel()
	h := newClosedHost(t)
	bob, expire := h.signInToExpire("bob")
	pid := h.ProxyPID(t)
	h.checkEnd(bob, func() time.Time {
		deadline := expire()
		if len(h.serverSockets()) == 0 && time.Now().Before(deadline) {
			t.Fatal("the connections have ended before the deadline")
		}

		time.Sleep(time.Until(deadline) - 5*time.Second) // not sooner, or the agent would replace the process
		harness.Signal(t, pid, syscall.SIGSTOP)
		time.Sleep(time.Until(deadline))
		return deadline
	})

	// The replacement of the stopped process would end the connections, too, but leave no socket to sweep.
	_ = syscall.Kill(pid, syscall.SIGCONT) // it may have been replaced
	h.WaitReady(t)
	swept := regexp.MustCompile(`curfew_sockets_swept_total [1-9]`)
	kit.Eventually(t, "the metrics count the sweep", func() bool { return swept.MatchString(h.Metrics(t)) })
}
