// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file judges the other side: a statement that its server has ended must not make orders fail.

var allScenes = flag.Bool("all-scenes", false, "TestStatements plays each everyday scene at each service")

// wasWarned reports whether the order has said that the end of a statement was not visible. Users and SCIM clients get
// no report, so the trail must say it.
func (r *round) wasWarned(j *job) bool {
	if r.order.name != "logout" && r.order.name != "SCIM" {
		return strings.Contains(r.lastReply.text, "could not see whether")
	}
	return r.trailSaysNotVisible(j)
}

func (r *round) trailSaysNotVisible(j *job) bool { return r.trailSays(j, "not-visible") }

func (r *round) trailSays(j *job, text string) bool {
	return eventually(func() error {
		trail := r.Nodes[j.node].MustCurfew(r.t, "audit", "--action", "statement", "--subject", j.laptop.subject).Stdout
		if !strings.Contains(trail, text) {
			return errors.New(trail)
		}
		return nil
	}) == nil
}

// judgeAlarm kills the person once more, when no statement runs and all services are reachable.
func (r *round) judgeAlarm() {
	subject := r.jobs[0].laptop.subject
	kill := func() error {
		if res := r.front.Curfew(r.t, "kill", "--subject", subject); res.Code > 1 {
			return fmt.Errorf("a false alarm: %s%s", res.Stdout, res.Stderr)
		}
		return nil
	}

	for _, j := range r.jobs {
		switch {
		case j.laptop.subject != subject || j.blocked == nil || j.service.hasLogin():
		case j.lost, j.resets:
			r.counts[fmt.Sprint("alarm left after a lost connection without a login: ", kill() != nil)]++
			return
		case !j.service.isDirect():
			r.counts[fmt.Sprintf("alarm left at %s: %t", j.service.name, kill() != nil)]++
			return
		}
	}

	if err := eventually(kill); err != nil {
		r.fault("%v", err)
	}
	r.counts["rounds that must leave no alarm"]++
}

// everydayScene is what people and servers do without any order.
type everydayScene struct {
	work   string
	mishap func(*round, *job) bool // may be nil
	// quick names the services for a run without -all-scenes.
	quick string
}

var everydayScenes = map[string]everydayScene{
	"closed terminal": {"insert",
		func(r *round, j *job) bool {
			r.closeClient(j)
			if j.service.balanced && j.service.dialect == mariadb && !r.trailSaysNotVisible(j) {
				r.fault("the balancer's close has left no record")
			}
			return true
		}, "mariadb-far mariadb-balancer pgbouncer-cancel-as"},
	"closed terminal, which the server notices": {"insert that watches its client",
		func(r *round, j *job) bool {
			r.closeClient(j)
			r.waitCount(j, j.service.busy, "0")
			return true
		}, "postgres-near postgres-far postgres-cancel-as-near"},
	"interrupted dump":        {"dump", nil, "postgres-near mariadb-near"},
	"interrupted restore":     {"restore", nil, "postgres-near mariadb-near"},
	"interrupted upload":      {"upload", nil, "mariadb-near mariadb-far"},
	"an administrator's kill": {"insert", (*round).killAtServer, "mariadb-near pgbouncer"},
	"a server's crash":        {"insert", (*round).crashServer, "postgres-near mariadb-far"},
}

func (s *databaseSite) playEverydayScenes() {
	seed := uint64(1 << 40) // no random round has it
	for _, name := range slices.Sorted(maps.Keys(everydayScenes)) {
		scene := everydayScenes[name]
		for _, v := range s.services {
			seed++
			i := slices.IndexFunc(v.works, func(w work) bool { return w.name == scene.work })
			if i < 0 || !*allScenes && !slices.Contains(strings.Fields(scene.quick), v.name) {
				continue
			}

			s.playRound(seed, func(r *round) func() reply {
				r.tell("%s; to repeat it, leave out -seed and -duration", name)
				r.order = statementOrders[0]
				r.beginWork(r.signIn("alice", "alice"), v, v.works[i])
				if scene.mishap != nil {
					scene.mishap(r, r.jobs[0])
				}
				return r.order.prepare(r, r.jobs[0])
			})
		}
	}
}

// killManyOverASlowLine has more cancels than fit into the second of a report.
func (s *databaseSite) killManyOverASlowLine() {
	const statements = 90
	v := s.services[slices.IndexFunc(s.services, func(v *databaseService) bool { return v.name == "postgres-slow" })]
	r := &round{databaseSite: s, front: s.Nodes[0], homes: filepath.Join(s.dir, "homes")}
	dora := r.signIn("dora", "dora")

	var clients sync.WaitGroup
	for range statements {
		j := &job{label: "dora", laptop: dora, service: v, tunnel: true}
		r.jobs = append(r.jobs, j)
		clients.Go(func() {
			if err := r.connect(j); err != nil {
				s.t.Error(err)
				return
			}
			defer j.stream.Close()

			_ = j.socket.SetDeadline(time.Time{}) // the kill ends it
			_, _ = j.client("SELECT 'dora', pg_sleep(600)")
		})
	}
	r.waitCount(r.jobs[0], v.busy, fmt.Sprint(statements))

	first, _ := r.front.KillJSON(s.t, "--subject", dora.subject)
	s.t.Log("the first kill over the slow line:", first.Statements())
	clients.Wait()
	r.waitCount(r.jobs[0], v.busy, "0")

	r.judgeAlarm()
	for _, fault := range r.faults {
		s.t.Errorf("over the slow line: %.600s", fault)
	}
}
