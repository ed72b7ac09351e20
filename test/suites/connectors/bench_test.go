// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var (
	connectors = flag.Int("connectors", 1000, "of BenchmarkFleet; each is a process")
	rest       = flag.Duration("rest", time.Minute, "how long BenchmarkFleet measures members at rest")
)

// residentKiB returns the anonymous memory of a process.
func residentKiB(b *testing.B, pid int) (kib float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, field, _ := strings.Cut(string(status), "RssAnon:")
	_, scanErr := fmt.Sscan(field, &kib)
	kit.Check(b, errors.Join(err, scanErr))
	return kib
}

// atRest returns the most memory in KiB, and the largest share of a core in percent, that a member uses.
func atRest(b *testing.B, members []*member) (kib, percent float64) {
	cpu := func(m *member) time.Duration {
		return harness.CPUTime(b, m.ProxyPID(b)) + harness.CPUTime(b, m.EnforcerPID())
	}
	before := map[*member]time.Duration{}
	for _, m := range members {
		before[m] = cpu(m)
	}
	time.Sleep(*rest)
	for _, m := range members {
		kib, percent = max(kib, residentKiB(b, m.ProxyPID(b))), max(percent, 100*float64(cpu(m)-before[m])/float64(*rest))
	}
	return kib, percent
}

// timeConnections returns the sorted times in ms from a dial to the first echo, until enough says so.
func (m *member) timeConnections(service string, enough func(n int) bool) (times []float64) {
	for !enough(len(times)) {
		began := time.Now()
		kit.Check(m.t, m.try(service))
		times = append(times, time.Since(began).Seconds()*1000)
		time.Sleep(20 * time.Millisecond)
	}
	slices.Sort(times)
	return times
}

// descriptors returns how many files the proxy process has open.
func (m *member) descriptors() int {
	open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.ProxyPID(m.t))) // none after an error
	return len(open)
}

func direct(upstream string) string {
	return fmt.Sprintf("  - {name: direct, upstream: %q, allow: true}\n", upstream)
}

// BenchmarkFleet measures what connectors cost three members, beside the same members without any. It then restarts one,
// and times a user's connections while the connectors return. All come from one address, as behind a NAT.
func BenchmarkFleet(b *testing.B) {
	up := peers.StartEcho(b)
	first := newSite(b, service("echo", up)+direct(up))
	members := []*member{first, first.add(), first.add()}
	emptyKiB, emptyPercent := atRest(b, members)
	token := first.ConnectorToken(b, "web*", "--label", "env=prod", "--uses", fmt.Sprint(*connectors))
	var names []string
	var last *harness.Connector
	for i := range *connectors {
		names = append(names, fmt.Sprint("web", i))
		last = (&harness.Connector{Token: token, Name: names[i], Allow: []string{up}}).Start(b)
		harness.WaitText(b, "connected", last.Process.Output)
	}
	for _, m := range members {
		m.WaitConnector(b, names...)
		kit.Eventually(b, "all spares", func() bool { return m.descriptors() >= dialout.Spares**connectors })
	}
	kib, percent := atRest(b, members)
	b.ReportMetric((kib-emptyKiB)/float64(*connectors), "KiB/connector")
	b.ReportMetric(residentKiB(b, last.PID())/1024, "MiB/connector-process")
	b.ReportMetric(percent, "%core")
	b.ReportMetric(emptyPercent, "%core-without")

	calm := first.timeConnections("direct", func(n int) bool { return n == 200 })
	first.Stop(b)
	first.Run(b)
	began := time.Now()
	busy := first.timeConnections("direct", func(n int) bool {
		open := first.descriptors()
		if time.Since(began) > harness.Timeout {
			b.Fatalf("the connectors do not return: the member has %d descriptors", open)
		}
		return n > 0 && open >= dialout.Spares**connectors
	})
	b.ReportMetric(time.Since(began).Seconds(), "s-to-return")
	for name, times := range map[string][]float64{"calm": calm, "returning": busy} {
		b.ReportMetric(times[len(times)/2], "ms-median-"+name)
		b.ReportMetric(times[len(times)-1], "ms-max-"+name)
	}
	for _, name := range names {
		kit.Check(b, first.try("echo."+name))
	}
}

// BenchmarkRoundTrips counts the round trips from a dial to the first echo of a far server: directly, and through a
// connector beside it.
func BenchmarkRoundTrips(b *testing.B) {
	const roundTrip = 100 // ms
	line := netfault.NewLine(b, roundTrip*time.Millisecond)
	up := line.FarIP.String() + ":7000"
	l := kit.Must(line.Far.Listen(up))(b)
	peers.Serve(b, l, peers.Echo)
	m := newSite(b, service("echo", up)+direct(up))
	m.connect("far", harness.Connector{Host: line.Far, Allow: []string{up}})
	burst := func(name string) float64 {
		var users errgroup.Group
		began := time.Now()
		for range 20 {
			users.Go(func() error { return m.try(name) })
		}
		kit.Check(b, users.Wait())
		return time.Since(began).Seconds() * 1000 / roundTrip
	}
	for _, name := range []string{"echo.far", "direct"} {
		time.Sleep(time.Second) // the connector has the spares of its rest
		b.ReportMetric(burst(name), "trips-burst-"+name)
		time.Sleep(time.Second)
		b.ReportMetric(burst(name), "trips-second-burst-"+name)
	}
	m.connect("new", harness.Connector{Host: line.Far, Allow: []string{up}})
	for _, name := range []string{"echo.new", "direct"} {
		times := m.timeConnections(name, func(n int) bool { return n == 31 })
		b.ReportMetric(times[15]/roundTrip, "trips-median-"+name)
		b.ReportMetric(times[30]/roundTrip, "trips-max-"+name)
	}
}
