// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// step is one action. Its numbers choose among what exists at that time, so any part of a list can be played.
type step struct {
	action                 string
	node, who, how, detail int
	order                  int // that is given while a node is away
}

// errSkipped means that a step does not apply, such as an unlock without a lock.
var errSkipped = errors.New("skipped")

var actions = map[string]struct {
	weight int
	run    func(*episode, step) error
}{
	"sign in":    {20, (*episode).signIn},
	"steal":      {10, (*episode).steal},
	"extend":     {10, (*episode).extend},
	"step up":    {6, (*episode).stepUp},
	"sign out":   {2, (*episode).signOut},
	"rename":     {8, (*episode).rename},
	"swap group": {5, (*episode).swapGroup},
	"revalidate": {6, (*episode).revalidate},
	"kill":       {7, (*episode).killByCommand},
	"kill local": {4, (*episode).killLocally},
	"lock":       {3, (*episode).lockByCommand},
	"unlock":     {8, (*episode).unlock},
	"grant":      {8, (*episode).grant},
	"revoke":     {5, (*episode).revoke},
	"deactivate": {3, (*episode).deactivate},
	"webhook":    {2, (*episode).webhook},
	"log out":    {1, (*episode).logOutAtProvider},
	"partition":  {2, (*episode).partition},
	"rejoin":     {1, (*episode).replaceMember},
	"switch off": {3, (*episode).switchOff},
	"replace":    {1, (*episode).replaceAuthority},
	"rebuild":    {2, (*episode).rebuildHost},
	"restart":    {1, (*episode).restart},
	"upgrade":    {1, (*episode).upgrade},
}

func randomSteps(seed uint64, n int) (steps []step) {
	var lots []string
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		lots = append(lots, slices.Repeat([]string{name}, actions[name].weight)...)
	}
	r := rand.New(rand.NewPCG(seed, 0))
	for range n {
		steps = append(steps, step{pick(lots, r.Int()), r.Int(), r.Int(), r.Int(), r.Int(), r.Int()})
	}
	return steps
}

// pick returns the zero value for an empty list.
func pick[T any](list []T, n int) (chosen T) {
	if len(list) > 0 {
		chosen = list[n%len(list)]
	}
	return chosen
}

// episode plays steps with people, addresses and a group that no earlier episode had.
type episode struct {
	*site
	model
	began     time.Time
	group     string
	addresses []string           // all that the provider has given out
	users     map[*person]string // paths in the directory that knows subjects

	devices map[*login]device
	copies  []*browser // cookies from before a step-up
	held    map[route]net.Conn

	recorded  int // ends that were found in the trail
	lastOrder time.Time
	spreading bool // the step has returned before all nodes know of it
	cut       bool // the last node is cut off

	played []step // without those that were skipped
	story  []string
	err    error // what contradicts the model
}

// play plays steps, and checks the agents against the model after each. It stops at the first difference.
func (s *site) play(steps []step) *episode {
	s.episodes++
	e := &episode{site: s, began: time.Now(), group: fmt.Sprint("group-", s.episodes), users: map[*person]string{},
		devices: map[*login]device{}, held: map[route]net.Conn{}}
	defer e.hangUp(func(route) bool { return true })
	for _, name := range []string{"alice", "bob", "carol"} {
		p := &person{subject: fmt.Sprint(name, "-", s.episodes), claims: claims{e.newAddress(), name == "alice"}}
		e.people, e.users[p] = append(e.people, p), e.provision(e.Nodes[0], "subjects", p)
		e.tellProvider(p)
	}
	e.people = append(e.people, &person{subject: fmt.Sprint("machine-", s.episodes), machine: true})
	for _, next := range steps {
		e.spreading = false
		err := actions[next.action].run(e, next)
		if err == errSkipped {
			continue
		}
		e.played = append(e.played, next)
		if err == nil {
			err = e.check()
		}
		if err != nil {
			e.err = err
			break
		}
	}
	return e
}

// at returns the node of a step, and adds a line to the story.
func (e *episode) at(s step, format string, args ...any) *harness.Node {
	e.story = append(e.story, fmt.Sprintf("node %d: ", s.node%len(e.Nodes))+fmt.Sprintf(format, args...))
	return pick(e.Nodes, s.node)
}

// shorten leaves out the steps that a failure does not need, for as long as the time allows.
func (s *site) shorten(failed *episode, limit time.Duration) *episode {
	until := time.Now().Add(limit)
	for size := len(failed.played) / 2; size > 0; size /= 2 {
		for i := 0; i+size < len(failed.played) && time.Now().Before(until); {
			if e := s.play(slices.Concat(failed.played[:i], failed.played[i+size:])); e.err != nil {
				failed = e
			} else {
				i += size
			}
		}
	}
	return failed
}
