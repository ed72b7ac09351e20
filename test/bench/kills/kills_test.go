// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package kills measures how fast live connections end, with few and with many other sessions.
package kills

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	streams = 20      // live connections, each of a session of its own
	many    = 100_000 // other sessions, without connections
	rounds  = 5
)

// BenchmarkLastByte measures the time until the last byte arrives on any connection, and until all clients have seen the end. It counts from
// the start of the kill command or from the deadline. The other sessions end at the same time, except with --subject.
// Under load, 128 connections of another user keep the relay busy. The agent has a provider.
func BenchmarkLastByte(b *testing.B) {
	for _, others := range []int{0, many} {
		for _, how := range []struct {
			name string
			args []string // arguments of curfew kill; nil: the sessions end at their deadline
			busy int      // other connections that send requests without a pause
		}{
			{"kill --subject", []string{"--subject", "victim"}, 0},
			{"kill --subject under load", []string{"--subject", "victim"}, 128},
			{"kill --all", []string{"--all"}, 0},
			{"deadline", nil, 0},
		} {
			b.Run(fmt.Sprintf("%s beside %d sessions", how.name, others), func(b *testing.B) {
				newRig(b).report(how.args, others, how.busy)
			})
		}
	}
}

// report measures several rounds, and reports their medians.
func (r *rig) report(kill []string, others, busy int) {
	rounds, othersStay := rounds, slices.Contains(kill, "--subject")
	if othersStay { // so a round is cheap
		rounds = 21
	}
	var last, closed, shut []time.Duration
	for round := range rounds {
		if others > 0 && (round == 0 || !othersStay) {
			r.seed(others, kill == nil)
		}
		m := r.measure(kill, busy)
		last, closed, shut = append(last, m.last), append(closed, m.closed), append(shut, m.shut)
	}
	slices.Sort(last)
	slices.Sort(closed)
	slices.Sort(shut)
	r.ReportMetric(0, "ns/op") // not useful
	r.ReportMetric(ms(last[rounds/2]), "ms-last-byte")
	r.ReportMetric(ms(last[rounds-1]), "ms-last-byte-worst")
	r.ReportMetric(ms(closed[rounds/2]), "ms-all-closed")
	if kill != nil {
		r.ReportMetric(ms(shut[rounds/2]), "ms-shut")
	}
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// rig is an agent with a service that always sends data.
type rig struct {
	*testing.B
	agent    *harness.Agent
	service  string
	issuer   string
	people   bool      // seed makes sign-ins with names, and not sessions of operators
	echo     string    // a service for other connections
	deadline time.Time // of the sessions that seed created last
}

// untilDeadline is enough time to write the sessions, start the agent and connect.
const untilDeadline = 40 * time.Second

func newRig(b *testing.B) *rig {
	b.Helper()
	r := &rig{B: b, service: freeAddr(b), echo: freeAddr(b)}
	const service = "  - {name: %s, listen: [%q], upstream: %q, allow: 'true'}\n"
	r.issuer = fakeprovider.Start(b).URL
	r.agent = harness.Start(b, harness.Config{
		Services: fmt.Sprintf(service+service, "zeros", r.service, startZeros(b), "echo", r.echo, peers.StartEcho(b)),
		Extra: "sessions: {max: 2000000}\nlimits: {drain_timeout: 100ms}\n" +
			fmt.Sprintf("providers: [{name: fake, issuer: %q, client_id: %s}]", r.issuer, fakeprovider.ClientID),
		Wrapper: []string{"setsid"}, // like a service, it has a scheduling group of its own
	})
	return r
}

func freeAddr(b *testing.B) string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(b)) }

// times count from the start of the command, or from the deadline.
type times struct {
	last   time.Duration // the last byte arrived
	closed time.Duration // the last client saw the end
	shut   time.Duration // a kill had shut the gate
}

// measure ends the sessions of some streams, while a number of other connections are busy.
func (r *rig) measure(kill []string, busy int) (t times) {
	r.Helper()
	if time.Until(r.deadline) <= 0 {
		r.deadline = time.Now().Add(3 * time.Second)
	}
	var conns []net.Conn
	for range streams {
		ttl := time.Hour
		if kill == nil {
			ttl = time.Until(r.deadline)
		}
		made, creds := r.agent.CreateSession(r, "victim", ttl)
		if kill == nil && made.Deadline.After(r.deadline) {
			r.deadline = made.Deadline
		}
		conns = append(conns, dial(r.B, r.service, creds))
	}
	began := r.deadline
	wait := watch(conns)
	defer r.keepBusy(busy)()
	if kill != nil {
		began, t.shut = r.kill(kill)
	}
	lastByte, end := wait()
	t.last, t.closed = lastByte.Sub(began), end.Sub(began)
	return t
}

// kill runs curfew kill. It returns when the command began, and the time from then until the gate was shut.
func (r *rig) kill(args []string) (began time.Time, shut time.Duration) {
	r.Helper()
	cmd := r.agent.Operator().Command(r, append([]string{"kill", "-o", "json"}, args...)...)
	// An operator's shell does not share a scheduling group with the clients.
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setsid: true}
	began, sinceBoot := time.Now(), hostclock.Clock{}.Boot()
	out, err := cmd.Output()
	var result api.KillResult
	if err := errors.Join(err, json.Unmarshal(out, &result)); err != nil {
		r.Fatal(err)
	}
	return began, result.Shut.Sub(sinceBoot)
}

// watch reads from all connections until they end.
func watch(conns []net.Conn) (wait func() (last, closed time.Time)) {
	var (
		mu           sync.Mutex
		last, closed time.Time
		readers      sync.WaitGroup
	)
	for _, c := range conns {
		readers.Go(func() {
			buf := make([]byte, 4096)
			var mine time.Time
			for {
				if _, err := c.Read(buf); err != nil {
					break
				}
				mine = time.Now()
			}
			mu.Lock()
			defer mu.Unlock()
			if mine.After(last) {
				last = mine
			}
			closed = time.Now()
		})
	}
	return func() (time.Time, time.Time) {
		readers.Wait()
		return last, closed
	}
}

func dial(b *testing.B, addr string, creds harness.Credentials) net.Conn {
	b.Helper()
	cert, err := tls.LoadX509KeyPair(creds.Cert, creds.Key)
	if err != nil {
		b.Fatal(err)
	}
	c, err := tls.Dial("tcp", addr, &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	if _, err := io.ReadFull(c, make([]byte, 1024)); err != nil {
		b.Fatal(err)
	}
	return c
}

// startZeros starts a server that sends small amounts of data without a pause.
func startZeros(b *testing.B) string {
	b.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	peers.Serve(b, l, func(c net.Conn) {
		for {
			if _, err := c.Write(make([]byte, 1024)); err != nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	})
	return l.Addr().String()
}

// collector is a session.Store that keeps sessions in memory.
type collector struct{ list []session.Session }

func (c *collector) Save(list ...session.Session) error { c.list = append(c.list, list...); return nil }
func (c *collector) SaveSoon(session.Session)           {}
func (c *collector) DeleteSoon(session.ID)              {}

// seed stops the agent, replaces its sessions with n others, and starts it again.
func (r *rig) seed(n int, ending bool) {
	r.Helper()
	r.agent.Stop(r)
	file := filepath.Join(r.agent.State(), store.FileName)
	info, err := os.Stat(file)
	if err == nil {
		err = errors.Join(os.Remove(file), os.Remove(r.agent.State()+".mark")) // or the agent takes the new file for a backup
	}
	if err != nil {
		r.Fatal(err)
	}
	r.deadline = time.Now().Add(time.Hour)
	if ending {
		r.deadline = time.Now().Add(untilDeadline)
	}
	if err := write(r.agent.State(), r.sessions(n)); err != nil {
		r.Fatal(err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	files, err := filepath.Glob(filepath.Join(r.agent.State(), "*"))
	if err != nil {
		r.Fatal(err)
	}
	for _, f := range files {
		if err := os.Chown(f, int(owner.Uid), int(owner.Gid)); err != nil {
			r.Fatal(err)
		}
	}
	r.agent.Run(r)
}

// sessions returns n sessions of different users that end at the same time.
func (r *rig) sessions(n int) []session.Session {
	r.Helper()
	b, all := r.B, collector{make([]session.Session, 0, n)}
	table, err := session.NewTable(session.TableConfig{Clock: hostclock.Clock{}, Store: &all})
	if err != nil {
		b.Fatal(err)
	}
	for i := range n {
		s := session.Session{Key: session.Key{byte(i), byte(i >> 8), byte(i >> 16), 1}, Method: session.MethodControl,
			Identity: session.Identity{Issuer: session.MethodControl, Subject: fmt.Sprint("user", i)}}
		if r.people {
			s.Method, s.Identity.Issuer, s.Identity.Email = session.MethodBrowser, r.issuer, addressOf(i)
		}
		if _, err := table.Create(s, time.Until(r.deadline)); err != nil {
			b.Fatal(err)
		}
	}
	return all.list
}

func write(state string, list []session.Session) error {
	bootID, err := hostclock.BootID()
	if err != nil {
		return err
	}
	s, err := store.Open(store.Config{Dir: state, BootID: bootID, Clock: hostclock.Clock{}, OnError: func(error) {}})
	if err != nil {
		return err
	}
	return errors.Join(s.Save(list...), s.Close())
}
