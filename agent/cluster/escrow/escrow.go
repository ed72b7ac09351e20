// SPDX-License-Identifier: Apache-2.0

// Package escrow carries the key for the providers' tokens across a reboot. Because that key exists only in memory, a
// node that shuts down cleanly encrypts it with a new secret, writes the result to disk, and deposits the secret with
// the other nodes. They keep it in memory (deposits.go) and return it when the node presents the ticket from its disk.
//
// As a result, the other nodes can't recover the key on their own, and neither can anyone with a copy of the disk from
// before the shutdown or after the node's return. The package never reads a token or writes a secret to disk.
package escrow

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	escrowFile   = "escrow.json" // in Config.Dir
	secretSize   = 32
	maxEnvelopes = 4 // of one node, which can stop again before a secret is back
	maxEscrow    = 24 * time.Hour
)

var (
	askDeposit    = fanout.Question[[]Deposit, fanout.Nothing]{Kind: fanout.KindDeposit, Timeout: 2 * time.Second}
	askTickets    = fanout.Question[fanout.Nothing, []string]{Kind: fanout.KindTickets}
	askTakeSecret = fanout.Question[[]byte, fanout.Nothing]{Kind: fanout.KindTakeSecret}
)

// TokenKeys is cluster.TokenKeys.
type TokenKeys interface {
	Key() (key []byte, useful time.Duration)
	Unlock(key []byte) error
	DropLocked()
}

// Config is what an Escrow needs.
type Config struct {
	Dir    string
	Tokens TokenKeys // nil: this node only holds the secrets of others
	Fanout *fanout.Fanout
	Clock  session.Clock
	Log    *slog.Logger
}

// envelope is an encrypted key in escrowFile.
type envelope struct {
	Ticket string        `json:"ticket"`
	Sealed []byte        `json:"sealed"`
	Keep   time.Duration `json:"keep"`
}

// Escrow has both sides: this node's envelopes, and the secrets of other members. It is safe for concurrent use.
type Escrow struct {
	cfg      Config
	members  *roster.Roster
	deposits deposits

	leaving atomic.Bool // the node takes no more secrets, because it would lose them
	file    sync.Mutex  // held while escrowFile is changed
}

// New returns an Escrow, and registers its handlers.
func New(c Config) *Escrow {
	e := &Escrow{cfg: c, members: c.Fanout.Members}
	e.deposits.changed = make(chan struct{}, 1)

	askDeposit.Handle(c.Fanout, func(_ context.Context, _ roster.ID, list []Deposit) (fanout.Nothing, error) {
		return fanout.Nothing{}, e.takeDeposits(list)
	})
	askTickets.Handle(c.Fanout, e.answerTickets)
	askTakeSecret.Handle(c.Fanout, func(_ context.Context, _ roster.ID, secret []byte) (fanout.Nothing, error) {
		return fanout.Nothing{}, e.takeSecret(secret)
	})
	return e
}

// Run returns the secrets of other members, and waits for those of this node, until ctx is done. It returns nil.
func (e *Escrow) Run(ctx context.Context) error {
	var running sync.WaitGroup
	running.Go(func() { e.returnDeposits(ctx) })
	running.Go(func() { e.expireEnvelopes(ctx) })
	running.Wait()
	return nil
}

var errLeaving = errors.New("this node is stopping")

// AwaitsKey reports whether other members may still return an earlier key of the tokens.
func (e *Escrow) AwaitsKey() bool { return len(e.envelopes()) > 0 }

// envelopes takes a damaged file for an empty one: the tokens are then lost, as in a crash.
func (e *Escrow) envelopes() (list []envelope) {
	body, err := os.ReadFile(filepath.Join(e.cfg.Dir, escrowFile))
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.cfg.Log.Error("earlier token key not read: sessions that use it cannot be revalidated", "error", err)
		return nil
	}
	return list
}

func (e *Escrow) writeEnvelopes(list []envelope) error {
	path := filepath.Join(e.cfg.Dir, escrowFile)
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

// Leave gives the running members a secret for this node's key, and those that it holds for other nodes.
func (e *Escrow) Leave() {
	e.leaving.Store(true)
	if e.members.OwnRemoval() != nil || len(e.members.Reachable()) == 0 {
		return
	}

	own, err := e.sealKey()
	if err != nil {
		e.cfg.Log.Error("token key not deposited: a reboot would lose it", "error", err)
	}
	list := append(e.Held(), own...)
	if len(list) == 0 {
		return
	}

	taken := false
	for r := range askDeposit.Ask(context.Background(), e.cfg.Fanout, e.members.Others(), list) {
		taken = taken || r.Err == nil
	}
	if !taken {
		e.cfg.Log.Warn("no other node accepted the token key: a reboot would lose it")
	}
}

// sealKey stores an envelope with the present key, and returns its deposit. It returns none if there are no tokens.
func (e *Escrow) sealKey() ([]Deposit, error) {
	e.file.Lock() // first, because an Unlock may be adding tokens
	defer e.file.Unlock()
	key, useful := e.cfg.Tokens.Key()
	if useful == 0 {
		return nil, nil
	}

	d := Deposit{Owner: string(e.members.Self().ID), Ticket: rand.Text(), Left: min(useful, maxEscrow)}
	_, _ = rand.Read(d.Secret[:]) // never fails
	sealed := sealerOf(d.Secret).Seal(nil, nil, key, nil)

	list := append(e.envelopes(), envelope{Ticket: d.Ticket, Sealed: sealed, Keep: d.Left})
	if err := e.writeEnvelopes(list[max(len(list)-maxEnvelopes, 0):]); err != nil {
		return nil, err
	}
	return []Deposit{d}, nil
}

// answerTickets returns the tickets of the secrets that this node waits for. The asking node forgets all others.
func (e *Escrow) answerTickets(context.Context, roster.ID, fanout.Nothing) ([]string, error) {
	if e.leaving.Load() {
		return nil, errLeaving
	}

	var tickets []string
	for _, envelope := range e.envelopes() {
		tickets = append(tickets, envelope.Ticket)
	}
	return tickets, nil
}

// takeSecret opens the envelope that a returned secret fits. There is none if another member was faster.
func (e *Escrow) takeSecret(secret []byte) error {
	if len(secret) != secretSize {
		return errors.New("the secret doesn't belong to this node")
	}

	e.file.Lock()
	defer e.file.Unlock()
	if e.leaving.Load() {
		return errLeaving
	}

	list := e.envelopes()
	for i, envelope := range list {
		key, err := sealerOf([secretSize]byte(secret)).Open(nil, nil, envelope.Sealed, nil)
		if err != nil {
			continue
		}

		err = e.cfg.Tokens.Unlock(key)
		clear(key)
		if err != nil {
			return err
		}
		if len(list) == 1 {
			e.cfg.Tokens.DropLocked()
		}
		return e.writeEnvelopes(slices.Delete(list, i, i+1))
	}
	return nil
}

// expireEnvelopes gives up the keys that have not come back in time. It counts from the start of the process, because
// the wall clock can be wrong after a boot.
func (e *Escrow) expireEnvelopes(ctx context.Context) {
	var longest time.Duration
	for _, envelope := range e.envelopes() {
		longest = max(longest, envelope.Keep)
	}
	if longest == 0 {
		return
	}
	wait.For(ctx, longest)

	e.file.Lock()
	defer e.file.Unlock()
	if ctx.Err() != nil || e.leaving.Load() || !e.AwaitsKey() {
		return
	}

	e.cfg.Tokens.DropLocked()
	if err := e.writeEnvelopes(nil); err != nil {
		e.cfg.Log.Error("expired token key not deleted", "error", err)
	}
}
