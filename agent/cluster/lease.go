// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

// An order need not wait for a silent member whose lease has run out. Only a member whose services are all strict
// takes one. test/model/lease.pml shows that each of these rules is needed:
//
//  1. The member stores its terms, and only then sends them to all others, again and again. Each answer is a grant for a
//     time. The member serves only while those in the terms without a grant are no majority.
//  2. An order passes the member over if a majority of those has stored the order, and afterwards testifies that its
//     grant has long run out: see witness.go.
//  3. After a grant has run out, the next one counts only when the member has compared its sessions with that node.
//  4. The member keeps old terms until those without the new ones are no majority.

// leaseFile has the terms that bind this node.
const leaseFile = "lease.json"

// terms say on whose grants a member depends. The zero value means on nobody's.
type terms struct {
	Members []string      `json:"members,omitempty"`
	Length  time.Duration `json:"length,omitempty"` // of a grant; live connections end after twice that time
}

func (t terms) equal(other terms) bool {
	return t.Length == other.Length && slices.Equal(t.Members, other.Members)
}

type grant struct {
	at    session.Instant // before the request
	terms terms           // that the other node has now
}

// lease has the terms and the grants of this node. It is safe for concurrent use.
type lease struct {
	self  string
	clock session.Clock

	mu     sync.Mutex
	bound  []terms // none, the present ones, or the old and the new ones
	others []string
	grants map[string]grant
}

// holds reports whether enough grants are younger than some lengths.
func (l *lease) holds(lengths time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !slices.ContainsFunc(l.bound, func(t terms) bool { return !l.enoughLocked(t, lengths, nil) })
}

// enoughLocked is holds for one set of terms. With having, only the grants of nodes with those terms count. The grants
// of all members are always enough, so operators can remove those that are lost.
func (l *lease) enoughLocked(t terms, lengths time.Duration, having *terms) bool {
	now := l.clock.Boot()
	lacks := func(id string) bool {
		g, ok := l.grants[id]
		return !ok || now.Sub(g.at) >= lengths*t.Length || having != nil && !g.terms.equal(*having)
	}
	return !isMajority(t.Members, l.self, lacks) || !slices.ContainsFunc(l.others, lacks)
}

// offered returns the terms to send, and whether any bind this node.
func (l *lease) offered() (_ terms, bound bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.bound) == 0 {
		return terms{}, false
	}
	return l.bound[len(l.bound)-1], true
}

// unbroken reports whether a node cannot have testified since its last grant.
func (l *lease) unbroken(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	g, ok := l.grants[id]
	return !slices.ContainsFunc(l.bound, func(t terms) bool {
		return t.Length > 0 && (!ok || l.clock.Boot().Sub(g.at) >= t.Length)
	})
}

func (l *lease) grantOf(id string) grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grants[id]
}

func (l *lease) granted(id string, g grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants[id] = g
}

// times returns Standing.Grants.
func (l *lease) times() map[string]session.Instant {
	l.mu.Lock()
	defer l.mu.Unlock()
	times := map[string]session.Instant{}
	for id, g := range l.grants {
		times[id] = g.at
	}
	return times
}

func (l *lease) setMembers(ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.others = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == l.self })
	maps.DeleteFunc(l.grants, func(id string, _ grant) bool { return !slices.Contains(ids, id) })
}

// names reports whether all terms name these members.
func (l *lease) names(ids []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !slices.ContainsFunc(l.bound, func(t terms) bool { return !slices.Equal(t.Members, ids) })
}

// next returns the terms that bind this node after the next step towards the wanted ones, if it can take one.
func (l *lease) next(wanted terms) (_ []terms, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.bound) == 2 && l.bound[1].Members == nil:
		return nil, l.enoughLocked(l.bound[0], 1, &l.bound[1])
	case len(l.bound) == 2:
		return l.bound[1:], l.enoughLocked(l.bound[0], 1, &l.bound[1])
	case len(l.bound) == 1 && l.bound[0].equal(wanted), len(l.bound) == 0 && wanted.Members == nil:
		return nil, false
	}
	return append(slices.Clone(l.bound), wanted), l.enoughLocked(wanted, 1, nil)
}

func (l *lease) bind(list []terms) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bound = list
}

func readTerms(dir string) (list []terms, err error) {
	path := filepath.Join(dir, leaseFile)
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; delete the file while all other nodes run", path, err)
	}
	return list, nil
}
