// SPDX-License-Identifier: Apache-2.0

package session

// Observer acts on what happens to sessions. Its methods run without the table's lock, in the goroutine that caused the
// change, and must not block.
type Observer interface {
	// Ended is called once for each session that ends, with its connections.
	Ended(Ending)
	// BeginSeries is called before a series of ends that have one cause, and done after the last of them.
	BeginSeries() (done func())
	// Moved is called when a session may have a new deadline. Ask ByID for it, because calls can overtake each other.
	Moved(id ID, number uint64)
	// Suspended is called when the connections of a session must end although the session has not.
	Suspended(Suspension)
	// TakenOver is called, before Ended, when a session takes over the connections and the number of another.
	TakenOver(Takeover)
	// IdentityChanged is called when the claims of a session's user have changed.
	IdentityChanged(Session)
	// GrantsChanged is called when the result of Table.GrantsOf has changed, but not when a grant's time is up.
	GrantsChanged(holder Identity)
	// AliasesChanged is called by Run when the names in Table.Aliases may have changed for a live session.
	AliasesChanged(id ID, number uint64)
}

// NoObserver does nothing. Embed it to observe only some changes.
type NoObserver struct{}

func (NoObserver) Ended(Ending)              {}
func (NoObserver) BeginSeries() func()       { return func() {} }
func (NoObserver) Moved(ID, uint64)          {}
func (NoObserver) Suspended(Suspension)      {}
func (NoObserver) TakenOver(Takeover)        {}
func (NoObserver) IdentityChanged(Session)   {}
func (NoObserver) GrantsChanged(Identity)    {}
func (NoObserver) AliasesChanged(ID, uint64) {}

// Peers tells the other nodes of a cluster what they must learn. Its methods run as those of an Observer do.
type Peers interface {
	// Changed gets the sessions that were created or ended here, and their activity. It gets no deadlines, which every
	// node computes itself.
	Changed(Record)
	// Validated gets a session that the provider has confirmed to this node.
	Validated(Record)
}

// Observe sets TableConfig.Observer. Call it before Run, and before other goroutines use the table. Restore and Adopt
// may come first, because they tell the Observer nothing.
func (t *Table) Observe(o Observer) { t.cfg.Observer = o }

// Share sets TableConfig.Peers. Call it while the table is still empty.
func (t *Table) Share(p Peers) { t.cfg.Peers = p }
