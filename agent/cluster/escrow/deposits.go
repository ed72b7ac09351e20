// SPDX-License-Identifier: Apache-2.0

package escrow

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	maxTicket     = 64 // bytes
	returnEvery   = time.Second
	returnTimeout = 3 * time.Second
)

// Deposit is a secret that this node holds for a member that has stopped. It must never reach a disk.
type Deposit struct {
	Owner  string           `json:"owner"` // the member's ID
	Ticket string           `json:"ticket"`
	Secret [secretSize]byte `json:"secret"`
	Left   time.Duration    `json:"left"` // until it is forgotten
}

type heldDeposit struct {
	Deposit
	until session.Instant
}

// deposits holds up to maxEnvelopes deposits of each member. Safe for concurrent use.
type deposits struct {
	changed chan struct{} // has room for one: the deposits or the members have changed

	mu   sync.Mutex
	held []heldDeposit // the oldest first
}

func (h *deposits) add(d Deposit, now session.Instant) {
	h.mu.Lock()
	defer h.mu.Unlock()

	var ofOwner []int
	for i, other := range h.held {
		if other.Owner != d.Owner {
			continue
		}
		if other.Ticket == d.Ticket {
			return
		}
		ofOwner = append(ofOwner, i)
	}
	if len(ofOwner) == maxEnvelopes {
		h.held = slices.Delete(h.held, ofOwner[0], ofOwner[0]+1)
	}

	h.held = append(h.held, heldDeposit{d, now.Add(min(d.Left, maxEscrow))})
	wait.Wake(h.changed)
}

// list forgets the expired deposits, and returns the others.
func (h *deposits) list(now session.Instant) (list []Deposit) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.held = slices.DeleteFunc(h.held, func(d heldDeposit) bool { return now >= d.until })
	for _, d := range h.held {
		d.Left = d.until.Sub(now)
		list = append(list, d.Deposit)
	}
	return list
}

func (h *deposits) forget(d Deposit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held = slices.DeleteFunc(h.held, func(x heldDeposit) bool { return x.Owner == d.Owner && x.Ticket == d.Ticket })
}

// Held returns the secrets of other members, for the process after an upgrade.
func (e *Escrow) Held() []Deposit { return e.deposits.list(e.cfg.Clock.Boot()) }

// Hold takes over a secret that Held has returned.
func (e *Escrow) Hold(d Deposit) { e.deposits.add(d, e.cfg.Clock.Boot()) }

// MembersChanged makes Run look for owners that have returned. It does not block.
func (e *Escrow) MembersChanged() { wait.Wake(e.deposits.changed) }

// takeDeposits answers Leave of another node.
func (e *Escrow) takeDeposits(list []Deposit) error {
	if e.leaving.Load() {
		return errLeaving
	}

	var errs []error
	members := roster.IDs(e.members.All())
	for _, d := range list {
		switch {
		case roster.ID(d.Owner) == e.members.Self().ID: // the holder stops just as this node returns
			errs = append(errs, e.takeSecret(d.Secret[:]))
		case slices.Contains(members, d.Owner) && len(d.Ticket) <= maxTicket:
			e.deposits.add(d, e.cfg.Clock.Boot())
		}
	}
	return errors.Join(errs...)
}

// returnDeposits returns each secret when its owner runs again, until ctx is done.
func (e *Escrow) returnDeposits(ctx context.Context) {
	for {
		var again <-chan time.Time
		var asking sync.WaitGroup
		running := roster.IDs(e.members.Reachable())
		for _, d := range e.Held() {
			again = time.After(returnEvery)
			if e.members.IsRemoved(roster.ID(d.Owner)) || e.members.OwnRemoval() != nil {
				e.deposits.forget(d)
			} else if slices.Contains(running, d.Owner) {
				asking.Go(func() { e.returnDeposit(ctx, d) })
			}
		}
		asking.Wait()

		select {
		case <-ctx.Done():
			return
		case <-e.deposits.changed:
		case <-again:
		}
	}
}

// returnDeposit forgets a secret once its owner has it, or has no ticket for it. After an error the secret stays.
func (e *Escrow) returnDeposit(ctx context.Context, d Deposit) {
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()

	owner := roster.ID(d.Owner)
	tickets, err := askTickets.AskOne(ctx, e.cfg.Fanout, owner, fanout.Nothing{})
	if err == nil && slices.Contains(tickets, d.Ticket) {
		e.cfg.Log.Info("returning the secret for a node's tokens", "node", e.members.NameOf(owner))
		_, err = askTakeSecret.AskOne(ctx, e.cfg.Fanout, owner, d.Secret[:])
	}

	if err == nil {
		e.deposits.forget(d)
	}
}
