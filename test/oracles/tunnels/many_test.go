// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// laptopWith returns a laptop at a cluster with many services. Only a cluster makes the client store its catalog.
func laptopWith(b *testing.B, count int) *laptop {
	upstream := peers.StartEcho(b)
	var services strings.Builder
	for i := range count {
		services.WriteString(service(fmt.Sprint("service-", i), upstream))
	}
	return newLaptop(b, newSite(b, services.String(), harness.OwnCluster(b)), nil)
}

// BenchmarkManyServicesStatus measures curfew status with 3,000 services, without and with curfew up.
func BenchmarkManyServicesStatus(b *testing.B) {
	l := laptopWith(b, 3000)
	status := func(b *testing.B) {
		for b.Loop() {
			l.expect(l.curfew("status"), 0, "2960 more")
		}
	}

	b.Run("alone", status)
	l.up()
	b.Run("beside-up", status)
}

// BenchmarkManyServicesPorts measures the first curfew up with 1,000 services, from its start until all ports are open.
func BenchmarkManyServicesPorts(b *testing.B) {
	const count = 1000
	l := laptopWith(b, count)

	var opening, cpu time.Duration
	for b.Loop() {
		l.Home = b.TempDir()
		l.login(l.site)

		began := time.Now()
		process, _ := l.startUp()
		opening += time.Since(began)
		cpu += harness.CPUTime(b, process.Process.Pid)

		var up struct{ Services map[string]string }
		l.decode(&up, "up")
		if len(up.Services) != count {
			b.Fatalf("%d ports are open", len(up.Services))
		}
		harness.Signal(b, process.Process.Pid, syscall.SIGTERM)
		<-process.Exited()
	}

	b.ReportMetric(opening.Seconds()/float64(b.N), "s/op")
	b.ReportMetric(cpu.Seconds()/float64(b.N), "cpu-s/op")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkManyServicesConnection compares the CPU time of curfew up for a connection beside 1,000 services with that
// beside ten, in alternating rounds.
func BenchmarkManyServicesConnection(b *testing.B) {
	const connections = 1000
	measure := func(count int) func() float64 {
		l := laptopWith(b, count)
		process, ports := l.startUp()

		return func() (microseconds float64) {
			before := harness.CPUTime(b, process.Process.Pid)
			for range connections {
				c := kit.Must(l.dial(ports["service-0"]))(b)
				probe.MustWork(b, c)
				kit.Check(b, c.Close())
			}
			return float64((harness.CPUTime(b, process.Process.Pid) - before).Microseconds()) / connections
		}
	}
	besideFew := measure(10)
	besideMany := measure(1000)

	var few, many []float64
	for b.Loop() {
		few = append(few, besideFew())
		many = append(many, besideMany())
	}

	b.ReportMetric(median(few), "us-beside-10")
	b.ReportMetric(median(many), "us-beside-1000")
	b.ReportMetric(median(many)/median(few), "ratio")
	b.ReportMetric(0, "ns/op")
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
