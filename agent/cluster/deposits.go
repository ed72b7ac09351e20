// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

const (
	maxTicket   = 64 // bytes
	returnEvery = time.Second
)

// Deposit is a secret that this node holds for a member that has stopped: see escrow.go. It must never reach a disk.
type Deposit struct {
	Owner  string           `json:"owner"` // the member's ID
	Ticket string           `json:"ticket"`
	Secret [secretSize]byte `json:"secret"`
	Left   time.Duration    `json:"left"` // until it is forgotten

	until session.Instant
}

// deposits holds up to maxEnvelopes deposits of each member. Safe for concurrent use.
type deposits struct {
	changed chan struct{} // has room for one: the deposits or the members have changed

	mu   sync.Mutex
	held []Deposit // the oldest first
}

func (h *deposits) wake() {
	select {
	case h.changed <- struct{}{}:
	default:
	}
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

	d.until = now.Add(min(d.Left, maxEscrow))
	h.held = append(h.held, d)
	h.wake()
}

// list forgets the expired deposits, and returns the others.
func (h *deposits) list(now session.Instant) (list []Deposit) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.held = slices.DeleteFunc(h.held, func(d Deposit) bool { return now >= d.until })
	for _, d := range h.held {
		d.Left = d.until.Sub(now)
		list = append(list, d)
	}
	return list
}

func (h *deposits) forget(d Deposit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held = slices.DeleteFunc(h.held, func(x Deposit) bool { return x.Owner == d.Owner && x.Ticket == d.Ticket })
}

// takeDeposits answers depositSecrets of another node.
func (n *Node) takeDeposits(body []byte) error {
	if n.escrow.leaving.Load() {
		return errLeaving
	}

	var list []Deposit
	if err := json.Unmarshal(body, &list); err != nil {
		return fmt.Errorf("read deposits: %w", err)
	}

	var errs []error
	members := n.memberIDs()
	for _, d := range list {
		switch {
		case d.Owner == n.self(): // the holder stops just as this node returns
			errs = append(errs, n.takeSecret(d.Secret[:]))
		case slices.Contains(members, d.Owner) && len(d.Ticket) <= maxTicket:
			n.deposits.add(d, n.cfg.Clock.Boot())
		}
	}
	return errors.Join(errs...)
}

// returnDeposits returns each secret when its owner runs again, until ctx is done.
func (n *Node) returnDeposits(ctx context.Context) error {
	for {
		var again <-chan time.Time
		var asking sync.WaitGroup
		running := n.Reachable()
		for _, d := range n.deposits.list(n.cfg.Clock.Boot()) {
			again = time.After(returnEvery)
			if n.IsRemoved(d.Owner) || n.Removal() != nil {
				n.deposits.forget(d)
			} else if slices.Contains(running, d.Owner) {
				asking.Go(func() { n.returnDeposit(ctx, d) })
			}
		}
		asking.Wait()

		select {
		case <-ctx.Done():
			return nil
		case <-n.deposits.changed:
		case <-again:
		}
	}
}

// returnDeposit forgets a secret once its owner has it, or has no ticket for it. After an error the secret stays.
func (n *Node) returnDeposit(ctx context.Context, d Deposit) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	var tickets []string
	reply, err := n.ask(ctx, d.Owner, askTickets, nil)
	if err == nil {
		err = json.Unmarshal(reply, &tickets)
	}
	if err == nil && slices.Contains(tickets, d.Ticket) {
		n.cfg.Log.Info("returning the secret for the tokens of a node", "node", n.nameOf(d.Owner))
		_, err = n.ask(ctx, d.Owner, askTakeSecret, d.Secret[:])
	}

	if err == nil || isUnknownRequest(err) {
		n.deposits.forget(d)
	}
}
