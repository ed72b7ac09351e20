// SPDX-License-Identifier: Apache-2.0

package standing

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

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// leaseFile has the terms that bind this node.
const leaseFile = "lease.json"

// lease gives this node's quorum.Lease a clock, and makes it safe for concurrent use.
type lease struct {
	clock  session.Clock
	paused func() time.Duration // how long the clock has stood still

	mu    sync.Mutex
	state quorum.Lease
}

// now counts the pauses of this host, because the witnesses do.
func (l *lease) now() time.Duration { return time.Duration(l.clock.Boot()) + l.paused() }

// holds reports whether enough grants are younger than some lengths.
func (l *lease) holds(lengths time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.state.Bound) == 0 || l.state.Holds(l.now(), lengths) // most nodes need not read the clock
}

// offered returns the terms to send, and whether any bind this node.
func (l *lease) offered() (_ quorum.LeaseTerms, bound bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.state.Bound) == 0 {
		return quorum.LeaseTerms{}, false
	}
	return l.state.Bound[len(l.state.Bound)-1], true
}

// unbroken reports whether a node cannot have testified since its last grant.
func (l *lease) unbroken(id roster.ID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Unbroken(string(id), l.now())
}

func (l *lease) grantOf(id roster.ID) quorum.Grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Grants[string(id)]
}

func (l *lease) granted(id roster.ID, g quorum.Grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Grants[string(id)] = g
}

// times returns when each member has last granted, on the clock of this host.
func (l *lease) times() map[string]session.Instant {
	l.mu.Lock()
	defer l.mu.Unlock()
	times := map[string]session.Instant{}
	for id, g := range l.state.Grants {
		times[id] = session.Instant(g.At - l.paused())
	}
	return times
}

func (l *lease) setMembers(ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Others = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == l.state.Self })
	maps.DeleteFunc(l.state.Grants, func(id string, _ quorum.Grant) bool { return !slices.Contains(ids, id) })
}

// names reports whether all terms name these members.
func (l *lease) names(ids []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Names(ids)
}

// next returns the terms that bind this node after the next step towards the wanted ones, if it can take one.
func (l *lease) next(wanted quorum.LeaseTerms) (_ []quorum.LeaseTerms, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Next(wanted, l.now())
}

func (l *lease) bind(list []quorum.LeaseTerms) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Bound = list
}

func readTerms(dir string) (list []quorum.LeaseTerms, err error) {
	path := filepath.Join(dir, leaseFile)
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; delete the file while all other nodes are running", path, err)
	}
	return list, nil
}
