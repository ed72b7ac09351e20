// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startSSHHost starts a member at which a user has one job. Its marks are fake, because the real ones see the whole host.
func startSSHHost(t *testing.T, f *fanout.Fanout, user string, tracking roster.Tracking) *Executor {
	clock := hostclock.Clock{}
	log := slog.New(slog.DiscardHandler)
	sshd := must(net.Listen("tcp", "127.0.0.1:0"))
	defer sshd.Close()
	run := must(os.MkdirTemp("", "order")) // the path of a socket must be short
	t.Cleanup(func() { _ = os.RemoveAll(run) })

	kernel := fakemarks.New()
	keeper := reaper.NewKeeper(kernel, clock.Boot, log)
	keeper.Use(map[string]reaper.Service{"ssh": {Upstream: sshd.Addr().String()}})
	socket := must(net.ListenUnix("unix", &net.UnixAddr{Name: reaper.SocketPath(run)}))
	var serving sync.WaitGroup
	serving.Go(func() { keeper.Serve(t.Context(), socket, func(*net.UnixConn) bool { return true }) })
	t.Cleanup(serving.Wait)

	table := must(session.NewTable(session.TableConfig{Clock: clock}))
	tracker := logins.New(logins.Config{Table: table, Clock: clock, Log: log, Keeper: reaper.NewClient(run),
		Informed: func() bool { return true },
		Policies: func() map[string]logins.Policy { return map[string]logins.Policy{"ssh": {}} }})

	s := must(table.Create(session.Session{Identity: session.Identity{Subject: user}, Key: session.Key{1}}, time.Hour))
	upstream := must(net.Dial("tcp", sshd.Addr().String()))
	defer upstream.Close()
	defer must(sshd.Accept()).Close()

	c := session.NewConnection(s.ID)
	c.Service = "ssh"
	if err := tracker.Claim(c, upstream.(*net.TCPConn)); err != nil {
		t.Fatal(err)
	}
	kernel.Start(must(kernel.Logins())[0].ID, "job", fakemarks.Obeys)

	return newTest(Config{Fanout: f, Table: table, Clock: clock, Terminator: new(terminator.Terminator), Logins: tracker,
		Agent: &fakeAgent{tracking: tracking}})
}

// This is the row for processes of TestEachQuestionAtEachMember in test/suites/verdict.
func TestProcessesAtEachMember(t *testing.T) {
	for name, fault := range map[string]func(*fanouttest.Cluster, roster.ID){
		"running": nil,
		"stopped": func(c *fanouttest.Cluster, id roster.ID) { c.SetState(id, roster.Stopped) },
		"crashed": func(c *fanouttest.Cluster, id roster.ID) { c.SetState(id, roster.Down) },
		"cut off": func(c *fanouttest.Cluster, id roster.ID) { c.SetError(id, errors.New("no route")) },
		"too old": func(c *fanouttest.Cluster, id roster.ID) { c.Add(id, "db") },
	} {
		for _, id := range []roster.ID{"1", "3"} { // before and after the ID of its namesake
			var cluster fanouttest.Cluster
			tracking := roster.Tracking{Nodes: []roster.Member{{ID: id}, {ID: "2"}}}
			startSSHHost(t, cluster.Add(id, "db"), "ann", tracking)
			namesake := startSSHHost(t, cluster.Add("2", "db"), "bob", tracking)
			gateway := newTest(Config{Fanout: cluster.Add("9", "gw"), Agent: namesake.Agent})

			want := "[ann bob], silent: []"
			if fault != nil {
				fault(&cluster, id)
				want = "[bob], silent: [db]"
			}

			for _, taker := range []*Executor{gateway, namesake} {
				list := must(taker.Processes(t.Context(), api.ProcessQuery{Node: "DB"}))
				var users []string
				for _, p := range list.Processes {
					users = append(users, p.User)
				}

				slices.Sort(users)
				if got := fmt.Sprint(users, ", silent: ", list.Silent); got != want {
					t.Errorf("member %s is %s, and %s gets %s, want %s", id, name, taker.self.Name, got, want)
				}
			}
		}
	}
}
