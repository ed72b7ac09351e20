// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package kills measures how fast live connections end, with few and with many other sessions.
package kills

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/store"
	"github.com/curfew-proxy/curfew/test/harness"
	"github.com/curfew-proxy/curfew/test/peers"
)

const (
	streams = 20      // live connections, each of a session of its own
	many    = 100_000 // other sessions, without connections
	rounds  = 3
)

// BenchmarkLastByte measures the time until the last byte arrives on any connection, and until all clients have seen the end. It counts from
// the start of the kill command or from the deadline. The other sessions end at the same time, except with --subject.
func BenchmarkLastByte(b *testing.B) {
	for _, others := range []int{0, many} {
		for _, how := range []struct {
			name string
			args []string // arguments of curfew kill; nil: the sessions end at their deadline
		}{
			{"kill --subject", []string{"--subject", "victim"}},
			{"kill --all", []string{"--all"}},
			{"deadline", nil},
		} {
			b.Run(fmt.Sprintf("%s beside %d sessions", how.name, others), func(b *testing.B) {
				r := newRig(b)
				var last, closed []time.Duration
				rounds := rounds
				if how.name == "kill --subject" { // the other sessions stay, so a round is cheap
					rounds = 21
				}
				for round := range rounds {
					if others > 0 && (round == 0 || how.name != "kill --subject") { // the last round ended the other sessions
						r.seed(others, how.args == nil)
					}
					l, c := r.measure(how.args)
					last, closed = append(last, l), append(closed, c)
				}
				slices.Sort(last)
				slices.Sort(closed)
				b.ReportMetric(0, "ns/op") // not useful
				b.ReportMetric(ms(last[rounds/2]), "ms-last-byte")
				b.ReportMetric(ms(last[rounds-1]), "ms-last-byte-worst")
				b.ReportMetric(ms(closed[rounds/2]), "ms-all-closed")
			})
		}
	}
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// rig is an agent with a service that always sends data.
type rig struct {
	*testing.B
	agent    *harness.Agent
	service  string
	deadline time.Time // of the sessions that seed created last
}

// untilDeadline is enough time to write the sessions, start the agent and connect.
const untilDeadline = 40 * time.Second

func newRig(b *testing.B) *rig {
	b.Helper()
	r := &rig{B: b, service: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(b))}
	r.agent = harness.Start(b, harness.Config{
		Services: fmt.Sprintf("  - {name: zeros, listen: [%q], upstream: %q, allow: 'true'}", r.service, startZeros(b)),
		Extra:    "sessions: {max: 200000}\nlimits: {drain_timeout: 100ms}",
	})
	return r
}

// measure returns the time until the last byte arrived and until the last client saw the end.
func (r *rig) measure(kill []string) (last, closed time.Duration) {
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
	if kill != nil {
		cmd := exec.Command(harness.Binary(r), append([]string{"kill", "--socket", r.agent.Socket, "-o", "json"}, kill...)...)
		cmd.Stderr = os.Stderr
		began = time.Now()
		if err := cmd.Run(); err != nil {
			r.Fatal(err)
		}
	}
	lastByte, end := wait()
	return lastByte.Sub(began), end.Sub(began)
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
	if err := write(r.agent.State(), sessions(r.B, n, r.deadline)); err != nil {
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
func sessions(b *testing.B, n int, end time.Time) []session.Session {
	b.Helper()
	var all collector
	table, err := session.NewTable(session.TableConfig{Clock: hostclock.Clock{}, Store: &all})
	if err != nil {
		b.Fatal(err)
	}
	for i := range n {
		s := session.Session{Key: session.Key{byte(i), byte(i >> 8), byte(i >> 16), 1}, Facts: session.Facts{Method: session.MethodControl},
			Identity: session.Identity{Issuer: session.MethodControl, Subject: fmt.Sprint("user", i)}}
		if _, err := table.Create(s, time.Until(end)); err != nil {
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
