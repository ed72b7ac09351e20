// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// BenchmarkIdleRules counts the real programs whose sessions are alive after four idle timeouts, under both rules.
func BenchmarkIdleRules(b *testing.B) {
	o := newOffice(b)
	o.notify(b)

	for _, rule := range []string{"client", "person"} {
		for _, group := range []struct {
			name     string
			programs []program
			present  bool
		}{
			{"forgotten", forgottenPrograms, false},
			{"slow, owner present", slowPrograms, true},
			{"slow, owner gone", slowPrograms, false},
			{"jobs, owner gone", jobs, false},
		} {
			b.Run(rule+"/"+group.name, func(b *testing.B) {
				site := o.site(b, personTimeout, "idle_counts: "+rule)
				var desks []*desk
				for _, p := range group.programs {
					d := o.newDesk(b, site, peers.StartX11(b))
					if group.present {
						d.stay()
					}
					d.begin(p.command)
					desks = append(desks, d)
				}

				time.Sleep(4 * personTimeout)
				alive := 0
				for i, d := range desks {
					if d.isLive() {
						alive++
						b.Log("alive:", group.programs[i].name)
					}
				}
				b.ReportMetric(float64(alive), "alive")
				b.ReportMetric(float64(len(desks)), "programs")
			})
		}
	}
}

// BenchmarkWatchedConnection compares the time until the first answer of a new connection at a desktop with that at a
// laptop without one. Each connection has a process of its own, so none finds an earlier look at the desktop.
func BenchmarkWatchedConnection(b *testing.B) {
	site := newSite(b, service("echo", peers.StartEcho(b)), "")
	firstAnswer := func(l *laptop) time.Duration {
		began := time.Now()
		c, err := l.startChild("connect", "--stdio", "echo")
		kit.Check(b, err)
		_, err = c.Write([]byte("x"))
		kit.Check(b, err)
		_, err = c.Read(make([]byte, 1))
		kit.Check(b, err)

		took := time.Since(began)
		kit.Check(b, c.finish())
		return took
	}

	const roundTrip = 400 * time.Millisecond
	for _, c := range []struct {
		name    string
		desktop desktop
		line    *netfault.Line
		rounds  int
	}{
		{"X11", peers.StartX11(b), nil, 201},
		{"GNOME", peers.StartGNOME(b), nil, 201},
		{"far", peers.StartGNOME(b), netfault.NewLine(b, roundTrip), 5},
	} {
		b.Run(c.name, func(b *testing.B) {
			c.desktop.Nudge()
			plain, watched := newLaptop(b, site, c.line), newLaptop(b, site, c.line)
			watched.Env = append(watched.Env, c.desktop.Env()...)
			watched.expect(watched.curfew("status"), 0, "keyboard and mouse input")

			var without, with []time.Duration
			for range c.rounds {
				without = append(without, firstAnswer(plain))
				with = append(with, firstAnswer(watched))
			}

			slices.Sort(without)
			slices.Sort(with)
			usual := without[c.rounds/2]
			b.ReportMetric(usual.Seconds()*1000, "ms-without")
			b.ReportMetric((with[c.rounds/2]-usual).Seconds()*1000, "ms-added")
		})
	}
}

// BenchmarkUpAtRest measures `curfew up` with one silent connection to each of three services, in percent of a core.
// The timeouts of 5 minutes and of an hour have the same pause between reports. The person who is away has left more
// than a timeout ago, and a job holds her session. The fourth is measured from 3 to 6 minutes after her last input.
func BenchmarkUpAtRest(b *testing.B) {
	const measured = 3 * time.Minute

	echo := peers.StartEcho(b)
	site := newSite(b, service("a", echo)+service("b", echo)+service("c", echo),
		"sessions: {idle_timeout: 5m}")
	o := new(office)
	desks := map[string]*desk{
		"unwatched": o.newDesk(b, site, nil),
		"present":   o.newDesk(b, site, peers.StartGNOME(b)),
		"away":      o.newDesk(b, site, peers.StartGNOME(b)),
		"near-end":  o.newDesk(b, site, peers.StartGNOME(b)),
	}
	desks["present"].stay()

	processes := map[string]int{}
	for name, d := range desks {
		up, ports := d.startUp()
		processes[name] = up.Process.Pid
		for _, address := range ports {
			probe.MustWork(b, d.open(address))
		}
		d.start(d.curfew("connect", "--keep-active", "a", "--", "sleep", "3600"))
	}
	time.Sleep(3 * time.Minute)
	desks["near-end"].desktop.Nudge()
	time.Sleep(3 * time.Minute)

	before := map[string]time.Duration{}
	for name, pid := range processes {
		before[name] = harness.CPUTime(b, pid)
	}
	time.Sleep(measured)
	for name, pid := range processes {
		used := harness.CPUTime(b, pid) - before[name]
		b.ReportMetric(100*used.Seconds()/measured.Seconds(), "%-"+name)
	}
}
