// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scale

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// memory is the memory of a process in bytes.
type memory struct{ rss, pss, anonymous int64 }

// memoryOf reads smaps_rollup, where Rss equals VmRSS in status.
func memoryOf(b *testing.B, pid int) (m memory) {
	b.Helper()
	text := kit.Must(os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid)))(b)
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		into := map[string]*int64{"Rss:": &m.rss, "Pss:": &m.pss, "Anonymous:": &m.anonymous}[f[0]]
		if into == nil {
			continue
		}
		kib := kit.Must(strconv.ParseInt(f[1], 10, 64))(b)
		*into = kib << 10
	}
	if m.rss == 0 {
		b.Fatalf("no memory of process %d:\n%s", pid, text)
	}
	return m
}

// wire counts the traffic of a host's interfaces, except loopback.
type wire struct{ inBytes, inPackets, outBytes, outPackets int64 }

func (w wire) since(before wire) wire {
	return wire{w.inBytes - before.inBytes, w.inPackets - before.inPackets, w.outBytes - before.outBytes, w.outPackets - before.outPackets}
}

func wireOf(b *testing.B, h *network.Host) (w wire) {
	b.Helper()
	var text []byte
	err := h.Do(func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/dev")
		return err
	})
	kit.Check(b, err)
	for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
		name, rest, ok := strings.Cut(strings.TrimSpace(lines.Text()), ":")
		if !ok || name == "lo" {
			continue // a heading or loopback
		}
		f := strings.Fields(rest)
		for i, into := range map[int]*int64{0: &w.inBytes, 1: &w.inPackets, 8: &w.outBytes, 9: &w.outPackets} {
			n := kit.Must(strconv.ParseInt(f[i], 10, 64))(b)
			*into += n
		}
	}
	return w
}

// load is the CPU time and traffic of a node.
type load struct {
	at   time.Time
	cpu  float64 // CPU seconds of the proxy process
	wire wire
}

func loadOf(b *testing.B, n *harness.Node) load {
	b.Helper()
	return load{time.Now(), harness.CPUTime(b, n.ProxyPID(b)).Seconds(), wireOf(b, n.Host)}
}

// loads returns the load of all nodes.
func (r *rig) loads() []load {
	r.b.Helper()
	var list []load
	for _, n := range r.Nodes {
		list = append(list, loadOf(r.b, n))
	}
	return list
}

// cpuTime is the CPU time of the two processes of an agent.
type cpuTime struct{ enforcer, proxy time.Duration }

func (c cpuTime) total() time.Duration { return c.enforcer + c.proxy }

func (c cpuTime) since(before cpuTime) cpuTime {
	return cpuTime{c.enforcer - before.enforcer, c.proxy - before.proxy}
}

// used returns the mean CPU time of the nodes.
func (r *rig) used() (mean cpuTime) {
	r.b.Helper()
	for _, n := range r.Nodes {
		mean.enforcer += exactCPUTime(r.b, n.EnforcerPID()) / time.Duration(len(r.Nodes))
		mean.proxy += exactCPUTime(r.b, n.ProxyPID(r.b)) / time.Duration(len(r.Nodes))
	}
	return mean
}

// exactCPUTime reads the CPU clock of a process. The ticks of harness.CPUTime are too coarse for a process at rest.
func exactCPUTime(b *testing.B, pid int) time.Duration {
	b.Helper()
	var ts unix.Timespec
	kit.Check(b, unix.ClockGettime(int32(^pid<<3|2), &ts)) // the ID that clock_getcpuclockid(3) returns
	return time.Duration(ts.Nano())
}
