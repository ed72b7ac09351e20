// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/internal/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var pause = flag.Duration("pause", 35*time.Second, "how long the network pauses at least")

func connectionsTo(t *testing.T, site *harness.Agent, service string) int {
	return strings.Count(site.MustCurfew(t, "connections", "-o", "json").Stdout, strconv.Quote(service))
}

func TestConnectionsOutliveAPause(t *testing.T) {
	t.Parallel()
	upstream := peers.StartEcho(t)
	services := service("patient", upstream) + service("hasty", upstream, "pause_timeout: 1s")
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
		must(t, echo(c))
		must(t, c.SetDeadline(time.Time{}))
	}
	const download = 40 << 20 // more than the buffers hold
	for _, c := range stalled {
		go func() { _, _ = c.Write(make([]byte, download)) }() // the read fails, too
	}

	resume := line.Pause()
	for i := 0; i < len(open); i += 2 {
		_, err := open[i].Write([]byte("in flight"))
		must(t, err)
	}
	time.Sleep(*pause)
	for _, site := range sites {
		harness.Eventually(t, "the end at pause_timeout", func() error {
			if n := connectionsTo(t, site, "hasty"); n != 1 {
				return fmt.Errorf("%d connections", n)
			}
			return nil
		})
	}
	resume()

	for _, c := range open {
		must(t, errors.Join(c.SetDeadline(time.Now().Add(3*time.Minute)), c.CloseWrite())) // TCP retries every two
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("after the pause: %v", err)
		}
	}
	for i := range sites {
		if err := echo(hasty[i]); err == nil || err == io.EOF {
			t.Errorf("after pause_timeout: %v", err)
		}
		must(t, stalled[i].SetDeadline(time.Now().Add(3*time.Minute)))
		if _, err := io.CopyN(io.Discard, stalled[i], download); err != nil {
			t.Errorf("a program that did not read: %v", err)
		}
	}
}
