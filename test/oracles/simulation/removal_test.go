// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// removal has the authority remove a host by name, and returns the verdict.
func (f *fleet) removal(h *host) api.Verdict {
	f.t.Helper()
	res, err := f.hosts[0].Remove(f.t.Context(), api.ClusterChange{Remove: h.name})
	f.must(err)
	return api.Judge(api.KillRequest{}, res)
}

func (f *fleet) wantVerdict(v api.Verdict, want ...string) {
	f.t.Helper()
	var got []string
	for _, p := range v.Problems {
		got = append(got, p.Node+" "+string(p.Kind))
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("the problems are %q, want %q", got, want)
	}
}

func (f *fleet) waitForWarnings(h *host, names ...string) {
	f.t.Helper()
	f.wait(fmt.Sprint(h.name, " warns of ", names), func() bool { return slices.Equal(h.RemovedMayServe(), names) })
}

func TestOrdersShareOneQuorum(t *testing.T) {
	for name, isOver := range map[string]func(*fleet) bool{
		"kill": func(f *fleet) bool { return f.kill(f.hosts[0], f.signIn(f.hosts[0])) },
		"node": func(f *fleet) bool {
			res, err := f.hosts[0].Remove(f.t.Context(), api.ClusterChange{Remove: strings.Repeat("a", 32)})
			f.must(err)
			return api.Judge(api.KillRequest{}, res).Over
		},
		"connector": func(f *fleet) bool {
			res, err := f.hosts[0].RemoveConnector(f.t.Context(), dialout.RemovalID("web", 1), "web")
			f.must(err)
			return api.Judge(api.KillRequest{}, res).Over
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, func(f *fleet) {
				f.stop(f.hosts[2])
				if !isOver(f) {
					f.t.Fatal("the order waits for one stopped member of three")
				}

				f.remove(f.hosts[1])
				f.start(f.join(), f.join())
				f.settle()
				if isOver(f) {
					f.t.Fatal("the order passes over a member that can catch up with the removed one")
				}
			})
		})
	}
}

func TestRemovalOfACutOffHost(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		stay, out := f.hosts[:2], f.hosts[2]
		f.split(stay[0])
		f.wantVerdict(f.removal(out), "h2 node-silent", "h3 removed-node-may-serve")

		f.split(out)
		f.wait("a repeat succeeds", func() bool { return f.removal(out).Over })
		for _, h := range stay {
			h.crash()
			var err error
			h.identity, err = pki.Open(pki.Config{Dir: h.dir, Name: h.name, Hosts: func() []string { return nil }})
			f.must(err)
		}
		for _, h := range stay {
			f.start(h)
			f.waitForWarnings(h, "h3")
		}

		stopped := api.ClusterChange{Stopped: "h3"}
		if stay[1].Change(f.t.Context(), stopped, api.Caller{}) == nil {
			f.t.Fatal("a member without the root key ends the warning")
		}
		f.must(stay[0].Change(f.t.Context(), stopped, api.Caller{}))
		f.waitForWarnings(stay[1])
		f.wantVerdict(f.removal(out))
	})
}

func TestRemovalOfTwoLostHosts(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.hosts[1].crash()
		f.hosts[2].crash()
		f.wantVerdict(f.removal(f.hosts[1]), "h3 node-silent", "h2 removed-node-may-serve")
		f.wantVerdict(f.removal(f.hosts[2]), "h2 removed-node-may-serve", "h3 removed-node-may-serve")
	})
}

func TestRemovalOfAPassedHostNeedsNoWarning(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		out := f.hosts[2]
		f.stop(out)
		f.wantVerdict(f.removal(out))

		f.start(out)
		time.Sleep(time.Minute)
		if out.serves() {
			f.t.Fatal("the removed host serves")
		}
	})
}

func TestRemovalWarnsOfAHostThatHasReturnedUnseen(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		authority, out := f.hosts[0], f.hosts[2]
		f.stop(out)
		f.split(authority)
		f.start(out)
		f.wait("the host serves again", out.serves)

		f.split(out)
		f.wantVerdict(f.removal(out), "h3 removed-node-may-serve")
		if !out.serves() {
			f.t.Fatal("the removed host has stopped, so this test shows nothing")
		}
	})
}

// In a cluster of two, the host makes no promise.
func TestRemovalHasTheStatementsOfAStoppedHost(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		inFleet(t, hosts, func(f *fleet) {
			authority, out := f.hosts[0], f.hosts[1]
			out.leftovers = []byte("a statement")
			f.stop(out)

			for range 2 {
				f.wantVerdict(f.removal(out), "h2 removed-node-may-serve")
				if got := authority.LeftoversOfRemoved(out.name); string(got[out.name]) != "a statement" {
					f.t.Fatalf("the removal of one of %d hosts has %q", hosts, got)
				}
			}

			time.Sleep(time.Hour)
			if got := authority.LeftoversOfRemoved(out.name); len(got) > 0 {
				f.t.Fatalf("after an hour, a repeat has %q", got)
			}
		})
	}
}

func TestRemovalOnAFailedDisk(t *testing.T) {
	for i := range 2 {
		inFleet(t, 3, func(f *fleet) {
			failing, out := f.hosts[i], f.hosts[2]
			out.crash()
			file := filepath.Join(failing.dir, "removed.json")
			f.must(os.RemoveAll(file))
			f.must(os.Mkdir(file, 0o700))
			for range 2 {
				f.wantVerdict(f.removal(out), failing.name+" not-stored", "h3 removed-node-may-serve")
			}

			f.must(os.Remove(file))
			f.wantVerdict(f.removal(out), "h3 removed-node-may-serve")
			_, err := os.Stat(file)
			f.must(err)
		})
	}
}

func TestResetWarnsOfAllFormerMembers(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.remove(f.hosts[2])
		res, err := f.hosts[0].Remove(f.t.Context(), api.ClusterChange{Reset: true})
		f.must(err)
		f.wantVerdict(api.Judge(api.KillRequest{}, res), "h2 removed-node-may-serve", "h3 removed-node-may-serve")
	})
}

func TestRemovalOfAConnectorCanBeRepeated(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		_, err := f.hosts[0].RemoveConnector(f.t.Context(), dialout.RemovalID("web", 1), "web")
		f.must(err)
		f.wantVerdict(f.removal(&host{name: "web"}))

		joinedSince := dialout.Claims{Name: "web", Generation: 1}
		if !slices.ContainsFunc(f.hosts[1].identity.RemovedSince(time.Time{}, 10), joinedSince.RemovedBy) {
			f.t.Fatal("the repeat spares a connector that has joined since the first removal")
		}
	})
}

func TestARepeatedRemovalCoversAConnectorWithTheNameOfTheHost(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		witness, out := f.hosts[1], f.hosts[2]
		f.stop(out)
		f.wantVerdict(f.removal(out))

		unlisted := dialout.Claims{Name: out.name}
		for _, f.takesConnectors = range []bool{false, true} {
			f.wantVerdict(f.removal(out))
			removed := slices.ContainsFunc(witness.identity.RemovedSince(time.Time{}, 10), unlisted.RemovedBy)
			if removed != f.takesConnectors {
				f.t.Fatalf("the cluster takes connectors: %t; the connector is removed: %t", f.takesConnectors, removed)
			}
		}
	})
}

func TestRemovalWaitsForAMemberThatSeemsDown(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		first, slow, gone := f.hosts[0], f.hosts[1], f.hosts[2]
		f.stop(gone)
		f.split(slow)
		f.wait("h2 seems down", func() bool { return len(first.Reachable()) == 0 })
		isOverWithin := func(wait time.Duration) bool {
			res, err := first.Remove(f.t.Context(), api.ClusterChange{Remove: gone.name, Timeout: api.Seconds(wait)})
			f.must(err)
			return api.Judge(api.KillRequest{}, res).Over
		}

		time.AfterFunc(20*time.Second, func() { f.split() })
		if isOverWithin(5 * time.Second) {
			f.t.Error("the removal is confirmed without h2")
		}
		if !isOverWithin(time.Minute) {
			f.t.Error("the removal has not waited for h2")
		}
	})
}
