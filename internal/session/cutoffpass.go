// SPDX-License-Identifier: Apache-2.0

package session

import "sync"

// passes lets a burst of cutoffs share passes over the table.
type passes struct {
	running sync.Mutex // held during a pass

	mu   sync.Mutex // guards next
	next *pass      // not started yet; nil: none
}

// pass is one pass over all sessions, for several cutoffs.
type pass struct {
	cutoffs []*storedCutoff
	ended   [][]ID        // the sessions that each cutoff ends
	done    chan struct{} // closed when ended is complete
}

// leavesAtOnce is how many leaves a pass visits before it releases the lock.
const leavesAtOnce = 1 << 8

// scan returns the live sessions that a stored cutoff ends. Calls that arrive at the same time share one pass.
// Sessions that are added during the pass are checked against all cutoffs when they are added.
func (t *Table) scan(w *storedCutoff) []ID {
	t.passes.mu.Lock()
	p := t.passes.next
	first := p == nil
	if first {
		p = &pass{done: make(chan struct{})}
		t.passes.next = p
	}
	index := len(p.cutoffs)
	p.cutoffs = append(p.cutoffs, w)
	t.passes.mu.Unlock()
	if first {
		t.passes.running.Lock() // calls that arrive meanwhile join this pass
		t.passes.mu.Lock()
		t.passes.next = nil
		t.passes.mu.Unlock()
		p.run(t)
		t.passes.running.Unlock()
		close(p.done)
	}
	<-p.done
	return p.ended[index]
}

func (p *pass) run(t *Table) {
	p.ended = make([][]ID, len(p.cutoffs))
	byScope := map[cutoffScope][]int{} // indexes of cutoffs
	for i, w := range p.cutoffs {
		byScope[w.scope()] = append(byScope[w.scope()], i)
	}
	t.eachLive(func(e *entry) { p.visitLocked(t, e, byScope) })
}

func (p *pass) visitLocked(t *Table, e *entry, byScope map[cutoffScope][]int) {
	scopes := make([]cutoffScope, 1, 2) // everybody; the index by person finds the sessions of people
	if e.SID != "" {
		scopes = append(scopes, cutoffScope{issuer: e.identity.Issuer, sid: e.SID})
	}
	for _, scope := range scopes {
		for _, i := range byScope[scope] {
			if t.endsLocked(p.cutoffs[i], e) {
				p.ended[i] = append(p.ended[i], e.id)
			}
		}
	}
}

// each calls visit for every entry, with the lock held. It releases the lock in between, so that deadlines need not
// wait.
func (t *Table) each(visit func(*entry)) {
	for i := 0; i < len(t.leaves); i += leavesAtOnce {
		t.mu.Lock()
		for _, e := range t.leaves[i : i+leavesAtOnce] {
			for ; e != nil; e = e.next {
				visit(e)
			}
		}
		t.mu.Unlock()
	}
}

// eachLive is each for the live sessions.
func (t *Table) eachLive(visit func(*entry)) {
	t.each(func(e *entry) {
		if e.ended == nil && e.identity != nil {
			visit(e)
		}
	})
}
