// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/atomicfile"
)

// The key of the providers' tokens is only in memory, so a reboot loses it. A node that stops in order therefore
// encrypts that key with a new secret. It writes the result to its disk, and deposits the secret with the other
// members. They keep it in memory (deposits.go), and return it when the node shows the ticket from its disk.
//
// So the members alone have nothing, and neither has a copy of the disk from before the stop or after the return.

const (
	escrowFile   = "escrow.json" // in Config.Dir
	secretSize   = 32
	maxEnvelopes = 4 // of one node, which can stop again before a secret is back
	maxEscrow    = 24 * time.Hour
)

// TokenKeys is the node's store of tokens.
type TokenKeys interface {
	// Key returns the present key, and for how long its tokens are of use; zero: there are none.
	Key() (key []byte, useful time.Duration)
	// Unlock takes over the tokens under an earlier key. It may block.
	Unlock(key []byte) error
	// DropLocked is called when no further key will come. It may block.
	DropLocked()
}

// envelope is an encrypted key in escrowFile.
type envelope struct {
	Ticket string        `json:"ticket"`
	Sealed []byte        `json:"sealed"`
	Keep   time.Duration `json:"keep"`
}

// escrow is the side of the node that owns the key.
type escrow struct {
	leaving atomic.Bool // the node takes no more secrets, because it would lose them
	file    sync.Mutex  // held while escrowFile is changed
}

var errLeaving = errors.New("this node is stopping")

// AwaitsKey reports whether other members may still return an earlier key of the tokens. It is false for a nil Node.
func (n *Node) AwaitsKey() bool { return n != nil && len(n.envelopes()) > 0 }

// envelopes takes a damaged file for an empty one: the tokens are then lost, as in a crash.
func (n *Node) envelopes() (list []envelope) {
	body, err := os.ReadFile(filepath.Join(n.cfg.Dir, escrowFile))
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.cfg.Log.Error("earlier key of the tokens not read: their sessions cannot be revalidated", "error", err)
		return nil
	}
	return list
}

func (n *Node) writeEnvelopes(list []envelope) error {
	path := filepath.Join(n.cfg.Dir, escrowFile)
	if len(list) == 0 {
		return os.RemoveAll(path)
	}

	body, _ := json.Marshal(list) // strings and numbers: never fails
	return atomicfile.Write(path, body)
}

func sealerOf(secret [secretSize]byte) cipher.AEAD {
	block, _ := aes.NewCipher(secret[:]) // neither call fails with a key of this size
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// depositSecrets gives the running members a secret for this node's key, and those that it holds for other nodes.
func (n *Node) depositSecrets() {
	n.escrow.leaving.Store(true)
	if n.Removal() != nil || len(n.Reachable()) == 0 {
		return
	}

	own, err := n.sealKey()
	if err != nil {
		n.cfg.Log.Error("key of the tokens not deposited: a reboot would lose it", "error", err)
	}
	list := append(n.deposits.list(n.cfg.Clock.Boot()), own...)
	if len(list) == 0 {
		return
	}

	body, _ := json.Marshal(list) // strings and numbers: never fails
	if holders := n.askAllWithin(leaveTimeout, askDeposit, body); len(holders) == 0 {
		n.cfg.Log.Warn("no other node has taken the key of the tokens: a reboot would lose it")
	}
}

// sealKey stores an envelope with the present key, and returns its deposit. It returns none if there are no tokens.
func (n *Node) sealKey() ([]Deposit, error) {
	if n.cfg.Tokens == nil {
		return nil, nil
	}

	n.escrow.file.Lock() // first, because an Unlock may be adding tokens
	defer n.escrow.file.Unlock()
	key, useful := n.cfg.Tokens.Key()
	if useful == 0 {
		return nil, nil
	}

	d := Deposit{Owner: n.self(), Ticket: rand.Text(), Left: min(useful, maxEscrow)}
	_, _ = rand.Read(d.Secret[:]) // never fails
	sealed := sealerOf(d.Secret).Seal(nil, nil, key, nil)

	list := append(n.envelopes(), envelope{Ticket: d.Ticket, Sealed: sealed, Keep: d.Left})
	if err := n.writeEnvelopes(list[max(len(list)-maxEnvelopes, 0):]); err != nil {
		return nil, err
	}
	return []Deposit{d}, nil
}

// answerTickets returns the tickets of the secrets that this node waits for. The asking node forgets all others.
func (n *Node) answerTickets() ([]byte, error) {
	if n.escrow.leaving.Load() {
		return nil, errLeaving
	}

	var tickets []string
	for _, e := range n.envelopes() {
		tickets = append(tickets, e.Ticket)
	}
	return json.Marshal(tickets)
}

// takeSecret opens the envelope that a returned secret fits. There is none if another member was faster.
func (n *Node) takeSecret(secret []byte) error {
	if len(secret) != secretSize || n.cfg.Tokens == nil {
		return errors.New("not a secret of this node")
	}

	n.escrow.file.Lock()
	defer n.escrow.file.Unlock()
	if n.escrow.leaving.Load() {
		return errLeaving
	}

	list := n.envelopes()
	for i, e := range list {
		key, err := sealerOf([secretSize]byte(secret)).Open(nil, nil, e.Sealed, nil)
		if err != nil {
			continue
		}

		err = n.cfg.Tokens.Unlock(key)
		clear(key)
		if err != nil {
			return err
		}
		if len(list) == 1 {
			n.cfg.Tokens.DropLocked()
		}
		return n.writeEnvelopes(slices.Delete(list, i, i+1))
	}
	return nil
}

// expireEnvelopes gives up the keys that have not come back in time. It counts from the start of the process, because
// the wall clock can be wrong after a boot.
func (n *Node) expireEnvelopes(ctx context.Context) error {
	var longest time.Duration
	for _, e := range n.envelopes() {
		longest = max(longest, e.Keep)
	}
	if longest == 0 || n.cfg.Tokens == nil {
		return nil
	}
	pause(ctx, longest)

	n.escrow.file.Lock()
	defer n.escrow.file.Unlock()
	if ctx.Err() != nil || n.escrow.leaving.Load() || !n.AwaitsKey() {
		return nil
	}

	n.cfg.Tokens.DropLocked()
	if err := n.writeEnvelopes(nil); err != nil {
		n.cfg.Log.Error("expired key of the tokens not deleted", "error", err)
	}
	return nil
}
