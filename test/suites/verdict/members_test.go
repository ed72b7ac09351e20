// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/released"
)

var (
	shown   = finding{shown: true}
	missing = finding{missing: true}
	both    = finding{shown: true, missing: true}
	nothing = finding{} // the member has nothing to show, and its absence is no alarm
)

// A member is a column of TestEachQuestionAtEachMember. It is the node back.
type member struct {
	name    string
	release string                  // its commit; empty: this tree
	service string                  // see harness.ClusterConfig
	fault   func(*testing.T, *site) // happens after the planting
	rebuild func(*testing.T, *site) // ends the first agent of its host, before the planting
	asks    bool                    // it also takes each question itself

	usually finding
	except  map[string]finding
}

var members = []member{
	{name: "running", usually: shown},
	{name: "last release", release: "ecb2ddc36a65536be786713f480aa655e3c8c2b6", asks: true, usually: shown},
	{
		name: "stopped", fault: stopBack, usually: shown, // it has published its statements
		except: map[string]finding{"explain": missing, "audit": missing, "drill": missing,
			"sessions": nothing, "connections": nothing},
	},
	{
		name: "cut off", service: harness.ServesWhileCutOff, usually: missing,
		fault: func(t *testing.T, s *site) { kit.Check(t, netfault.Cut(s.Net, 1)) },
	},
	{
		name: "removed", fault: removeBack, usually: shown, // it has reported its statements, and serves nobody
		except: map[string]finding{"audit": missing, "drill": missing, "kill-connection": missing,
			"kill": both, "lock": both, "explain": nothing, "sessions": nothing, "connections": nothing},
	},
	{
		name: "rebuilt after a stop", rebuild: stopBack, asks: true, usually: shown,
		except: map[string]finding{"explain": both, "audit": both, "drill": both},
	},
	{
		name: "rebuilt after a crash", rebuild: func(t *testing.T, s *site) { s.back.Kill(t) }, asks: true, usually: both,
		except: map[string]finding{"kill-connection": shown}, // one ID means one connection
	},
}

// In each cell, the result must show what the member has, or name it as missing.
func TestEachQuestionAtEachMember(t *testing.T) {
	t.Parallel()
	for _, m := range members {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			if m.rebuild == nil {
				m.checkCells(t, m.start(t))
				return
			}

			// A host that is set up again gets a random ID, so it takes some attempts to see both orders.
			seen := map[bool]bool{}
			for rebuilt := true; rebuilt && len(seen) < 2; {
				rebuilt = false // the attempt can fail, be skipped, or not be selected
				t.Run("attempt", func(t *testing.T) {
					s := m.start(t)
					isLower := m.setUpAgain(t, s)
					rebuilt = true

					if !seen[isLower] {
						seen[isLower] = true
						s.WaitJoined(t, s.Nodes...)
						m.checkCells(t, s)
					}
				})
			}
		})
	}
}

func (m member) start(t *testing.T) *site {
	c := harness.ClusterConfig{Nodes: 3, Service: m.service, Services: shop}
	if m.release != "" {
		c.Programs = []string{harness.Program(t), filepath.Join(released.Source(t, m.release), "curfew"), harness.Program(t)}
	}
	return startSite(t, c)
}

// setUpAgain lets the node back join with an empty disk. Its old ID stays a member with the same name.
func (m member) setUpAgain(t *testing.T, s *site) (newIDIsLower bool) {
	old := idOf(t, s.back)
	m.rebuild(t, s)

	emptyDir(t, s.back.State())
	emptyDir(t, s.back.RunDir())

	s.back.Args = []string{"--join", s.Token(t)}
	s.back.Run(t)
	return idOf(t, s.back) < old
}

func emptyDir(t *testing.T, dir string) {
	files := kit.Must(os.ReadDir(dir))(t)
	for _, f := range files {
		kit.Check(t, os.RemoveAll(filepath.Join(dir, f.Name())))
	}
}

func idOf(t *testing.T, n *harness.Node) string {
	info := kit.Must(n.Control.Nodes(t.Context()))(t)
	return info.Nodes[slices.IndexFunc(info.Nodes, func(n api.NodeInfo) bool { return n.Self })].ID
}

func stopBack(t *testing.T, s *site) {
	s.back.Stop(t)
	for _, n := range []*harness.Node{s.front, s.Nodes[2]} {
		harness.Eventually(t, "the stop to be known", func() error {
			info, err := n.Control.Nodes(t.Context())
			isOff := func(m api.NodeInfo) bool { return m.Passed && m.State == api.NodeLeft && m.Connections == 0 }
			if !slices.ContainsFunc(info.Nodes, isOff) {
				return errors.Join(err, fmt.Errorf("no node is passed over: %+v", info.Nodes))
			}
			return nil
		})
	}
}

func removeBack(t *testing.T, s *site) {
	harness.Eventually(t, "the report of the removed node", func() error {
		if res := s.front.Curfew(t, "cluster", "remove", s.back.Name); !strings.Contains(res.Stderr, "may still be running") {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
}

func (m member) checkCells(t *testing.T, s *site) {
	s.startDatabase(t)
	takers := map[string]*harness.Node{"other": s.front}
	if m.asks {
		takers["itself"] = s.back
	}

	type cell struct {
		question
		*user
	}
	var cells []cell
	for _, q := range questions {
		for where, taker := range takers {
			u := s.signIn(t, q.name+"-at-"+where)
			q.plant(t, u)

			atTaker := *s
			atTaker.front = taker
			u.site = &atTaker
			cells = append(cells, cell{q, u})
		}
	}
	if m.fault != nil {
		m.fault(t, s)
	}

	var asking sync.WaitGroup
	for _, c := range cells {
		if c.question.name == "drill" {
			asking.Wait()
		}
		asking.Go(func() { t.Run(c.user.name, func(t *testing.T) { m.checkCell(t, c.question, c.user) }) })
	}
	asking.Wait()
}

func (m member) checkCell(t *testing.T, q question, u *user) {
	want, isException := m.except[q.name]
	if !isException {
		want = m.usually
	}

	if got, result := q.ask(t, u); got != want {
		t.Errorf("the result says %+v, want %+v: %+v", got, want, result)
	}
}

// An operator who follows these texts must not switch off the new host, or wait for an order that cannot arrive.
func TestTextsTellARebuiltHostFromItsPredecessor(t *testing.T) {
	t.Parallel()
	rebuilt := member{rebuild: func(t *testing.T, s *site) { s.back.Kill(t) }}
	s := rebuilt.start(t)
	old := idOf(t, s.back)
	rebuilt.setUpAgain(t, s)
	s.WaitJoined(t, s.Nodes...)

	label := fmt.Sprintf("%s (%.8s)", s.back.Name, old)
	says := func(n *harness.Node, command, want string) {
		t.Helper()
		n.WaitOutput(t, want, strings.Fields(command)...)
	}

	s.signIn(t, "alice")
	says(s.back, "kill --subject alice --wait 1s", "no response from "+label)
	says(s.back, "audit --action kill", "no response from "+label)
	says(s.back, "status", "no response from "+label)

	s.front.MustCurfew(t, "cluster", "remove", old)
	for _, command := range []string{"kill --subject alice", "status"} {
		says(s.back, command, "may still be serving users: "+s.back.Name+" (an earlier node")
	}
	s.front.MustCurfew(t, "cluster", "confirm-stopped", s.back.Name)

	s.front.MustCurfew(t, "cluster", "remove", s.back.Name)
	says(s.back, "kill --subject alice --wait 1s", "run the command again on a node in the cluster")
}
