// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A program such as logger has sent a line and exited, long before the handshake with the agent is over.
func TestDownDeliversOrFails(t *testing.T) {
	t.Parallel()
	upstream, received := listen(t), make(chan string, 2)
	peers.Serve(t, upstream, func(c net.Conn) {
		if got, _ := io.ReadAll(c); len(got) > 0 {
			received <- string(got)
		}
	})
	line := netfault.NewLine(t, 300*time.Millisecond)
	l := newLaptop(t, newSite(t, service("syslog", upstream.Addr().String()), ""), line)
	send := func(port string) {
		c := l.open(port)
		_, err := io.WriteString(c, "hello")
		kit.Check(t, errors.Join(err, c.Close()))
	}
	up := func() string {
		var up struct{ Services map[string]string }
		l.decode(&up, "up", "--allow-other-users") // older kernels do not know the user of a closed socket
		return up.Services["syslog"]
	}
	t.Cleanup(func() { l.run(l.curfew("down")) })

	send(up())
	l.expect(l.curfew("down"), 0, "the ports are closed")
	kit.Eventually(t, "the line has arrived", func() bool { return len(received) == 1 })

	port := up()
	defer line.Pause()()
	send(port)
	if r := l.run(l.curfew("down")); r.Code != 1 || !strings.Contains(r.Stdout, "the ports are closed") ||
		!strings.Contains(r.Stderr, "syslog may not have received") {
		t.Errorf("down without a network: %+v", r)
	}
}

// The end of the tunnel's own stream is no data of the program.
func TestDownWithoutANetworkReportsNoAnsweredRequest(t *testing.T) {
	t.Parallel()
	l, line := laptopWithEcho(t)
	c := l.open(l.up()["echo"])
	probe.MustWork(t, c)
	defer line.Pause()()
	kit.Check(t, c.Close())
	l.expect(l.curfew("down"), 0, "the ports are closed")
}

func laptopWithEcho(t *testing.T) (*laptop, *netfault.Line) {
	upstream, line := listen(t), netfault.NewLine(t, 0)
	peers.Serve(t, upstream, func(c net.Conn) { _, _ = io.Copy(c, c) })
	return newLaptop(t, newSite(t, service("echo", upstream.Addr().String()), ""), line), line
}

// slowlyClosingUp returns a curfew up that has got Ctrl-C, and cannot deliver a program's data until resume is called.
func slowlyClosingUp(t *testing.T) (l *laptop, up *peers.Process, interrupt, resume func()) {
	l, line := laptopWithEcho(t)
	cmd := l.curfew("up", "--foreground")
	up = l.start(cmd)
	kit.Eventually(t, "the port is open", func() bool { return portInLog.MatchString(up.Output()) })
	c := l.open(portInLog.FindStringSubmatch(up.Output())[2])
	probe.MustWork(t, c)
	resume = line.Pause()
	_, err := io.WriteString(c, "hello")
	kit.Check(t, errors.Join(err, c.Close()))
	interrupt = func() { kit.Check(t, cmd.Process.Signal(os.Interrupt)) }
	interrupt()
	l.awaitOutput(up, "press Ctrl-C to give up", kit.Patience)
	return l, up, interrupt, resume
}

func TestSecondInterruptGivesUp(t *testing.T) {
	t.Parallel()
	_, up, interrupt, resume := slowlyClosingUp(t)
	defer resume()
	interrupt()
	<-up.Exited()
	if strings.Contains(up.Output(), "delivery timed out") {
		t.Errorf("it has waited for its limit: %s", up.Output())
	}
}

func TestUpWaitsForOneThatCloses(t *testing.T) {
	t.Parallel()
	l, _, _, resume := slowlyClosingUp(t)
	t.Cleanup(func() { l.run(l.curfew("down")) })
	cmd := l.curfew("up")
	next := l.start(cmd)
	resume() // the data arrives with a later retransmission
	l.awaitOutput(next, "ADDRESS", kit.Patience)
	<-next.Exited()
	if !cmd.ProcessState.Success() {
		t.Errorf("curfew up has failed: %s", next.Output())
	}
}
