// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

var pause = flag.Duration("pause", 35*time.Second, "how long the network pauses at least")

func connectionsTo(t *testing.T, site *harness.Agent, service string) int {
	return strings.Count(site.MustCurfew(t, "connections", "-o", "json").Stdout, strconv.Quote(service))
}

func TestConnectionsOutliveAPause(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	upstream := peers.StartEcho(t)
	services := service("patient", upstream) + service("hasty", upstream, "pause_timeout: 1s") +
		service("sink", startSink(t), "pause_timeout: 1s")
	line := netfault.NewLine(t, 0)
	var sites []*harness.Agent
	var open, hasty, stalled []*net.TCPConn
	for _, enforcement := range []string{"kernel", "userspace"} {
		site := newSite(t, services, "enforcement: "+enforcement)
		away := newLaptop(t, site, line)
		ports := away.up()
		sites, hasty = append(sites, site), append(hasty, away.open(ports["hasty"]))
		open = append(open, away.open(ports["patient"]), away.open(ports["patient"]))
		present := newLaptop(t, site, nil)
		stalled = append(stalled, present.open(present.up()["hasty"]))
	}
	for _, c := range slices.Concat(open, hasty, stalled) {
		probe.MustWork(t, c)
		kit.Check(t, c.SetDeadline(time.Time{}))
	}
	const download = 40 << 20 // more than the buffers hold
	for _, c := range stalled {
		go func() { _, _ = c.Write(make([]byte, download)) }() // the read fails, too
	}
	job, input := newLaptop(t, sites[0], line).startJobAtSink()

	resume := line.Pause()
	line.LeaveNetwork(t) // the same address comes back
	for i := 0; i < len(open); i += 2 {
		kit.Must(open[i].Write([]byte("in flight")))(t)
	}
	kit.Check(t, input.Close())
	time.Sleep(*pause)
	expectLoss(t, job) // the pause has outlasted its last bytes
	for _, site := range sites {
		harness.Eventually(t, "the end at pause_timeout", func() error {
			if n := connectionsTo(t, site, "hasty"); n != 1 {
				return fmt.Errorf("%d connections", n)
			}
			return nil
		})
	}
	line.JoinNetwork(t, 2)
	resume()

	for _, c := range open {
		kit.Check(t, errors.Join(c.SetDeadline(time.Now().Add(3*time.Minute)), c.CloseWrite())) // TCP retries every two
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("after the pause: %v", err)
		}
	}
	for i := range sites {
		if err := probe.Echo(hasty[i]); !probe.IsEnd(t, err) || err == io.EOF {
			t.Errorf("after pause_timeout: %v", err)
		}
		kit.Check(t, stalled[i].SetDeadline(time.Now().Add(3*time.Minute)))
		if _, err := io.CopyN(io.Discard, stalled[i], download); err != nil {
			t.Errorf("a program that did not read: %v", err)
		}
	}
}

// The laptop keeps its address, as in a virtual machine or in two networks with the same addresses.
func TestSilentTunnelEndsBehindANewNAT(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	upstream := peers.StartEcho(t)
	site := newSite(t, service("app", upstream, "max_connections: 1")+service("other", upstream)+
		service("sink", startSink(t)), "")
	l := newLaptop(t, site, netfault.NewLine(t, 0))
	ports := l.up()
	lost := l.open(ports["app"])
	good := l.open(ports["other"])
	kit.Check(t, errors.Join(probe.Echo(lost), probe.Echo(good)))

	job, input := l.startJobAtSink()
	l.line.Forget(sourceOf(t, site, "sink").Port())
	kit.Check(t, input.Close())

	l.line.Forget(sourceOf(t, site, "app").Port())
	_, err := lost.Write([]byte("x"))
	kit.Check(t, errors.Join(err, lost.SetDeadline(time.Now().Add(3*time.Minute))))
	if _, err := lost.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("the program reads %v, want a reset", err)
	}

	kit.Check(t, errors.Join(probe.Echo(good), probe.Echo(l.open(ports["app"]))))
	expectLoss(t, job)
}

// startJobAtSink starts a job that sends its last line when its input is closed. That closes its tunnel in both
// directions, before a packet has been missed.
func (l *laptop) startJobAtSink() (job *peers.Process, input io.Closer) {
	script := `exec 3<>/dev/tcp/$CURFEW_HOST/$CURFEW_PORT; cat <&3; echo listening; read; echo last >&3`
	cmd := l.curfew("connect", "sink", "--", "bash", "-c", script)
	input = kit.Must(cmd.StdinPipe())(l.t)

	job = l.start(cmd)
	kit.Eventually(l.t, "the sink has no more to say", func() bool { return strings.Contains(job.Output(), "listening") })
	return job, input
}

// expectLoss waits until a job has failed because its last bytes may be lost.
func expectLoss(t *testing.T, job *peers.Process) {
	t.Helper()
	select {
	case <-job.Exited():
	case <-time.After(kit.Patience):
		t.Fatalf("the job still runs: %s", job.Output())
	}
	if code := job.ProcessState.ExitCode(); code != 1 || !strings.Contains(job.Output(), "may not have received") {
		t.Errorf("the job exits with %d: %s", code, job.Output())
	}
}

// startSink starts a server that ends its own stream at once, and goes on reading.
func startSink(t *testing.T) string {
	return peers.StartServer(t, func(c net.Conn) {
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, c)
	})
}

// A NAT or the laptop's own system resets the laptop's end, and the agent hears nothing.
func TestAgentLearnsOfAResetOnTheLaptop(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("app", peers.StartEcho(t)), "")
	l := newLaptop(t, site, netfault.NewLine(t, 0))
	probe.MustWork(t, l.open(l.up()["app"]))

	source := sourceOf(t, site, "app")
	l.line.Forget(source.Port())
	l.expect(l.command("ss", "--kill", "--tcp", "src", source.String()), 0, source.String())

	kit.Eventually(t, "the agent ends its side", func() bool { return connectionsTo(t, site, "app") == 0 })
}

// The network loses the reset, and the tunnel has not missed a packet before.
func TestAgentLearnsThatAProgramGaveUpBehindANewNAT(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("app", peers.StartEcho(t)), "")
	l := newLaptop(t, site, netfault.NewLine(t, 0))
	program := l.open(l.up()["app"])
	probe.MustWork(t, program)

	source := sourceOf(t, site, "app")
	l.line.Forget(source.Port())
	twoSecondsAgo := regexp.MustCompile(`lastrcv:([2-9]\d{3}|\d{5,}) lastack:([2-9]\d{3}|\d{5,})`)
	kit.Eventually(t, "the tunnel is quiet", func() bool {
		return twoSecondsAgo.MatchString(l.run(l.command("ss", "--info", "--tcp", "src", source.String())).Stdout)
	})
	kit.Check(t, errors.Join(program.SetLinger(0), program.Close()))

	kit.Eventually(t, "the agent ends its side", func() bool { return connectionsTo(t, site, "app") == 0 })
}

// sourceOf returns the client's address on the only connection to a service.
func sourceOf(t *testing.T, site *harness.Agent, service string) netip.AddrPort {
	t.Helper()
	listing := site.MustCurfew(t, "connections", "--service", service, "-o", "json").Stdout
	source := regexp.MustCompile(`"source": *"(.+?)"`).FindStringSubmatch(listing)
	if source == nil {
		t.Fatalf("no connection in %s", listing)
	}
	return netip.MustParseAddrPort(source[1])
}
