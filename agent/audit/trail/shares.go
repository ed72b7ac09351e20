// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// maxShares limits the users whose use of the trail a Client remembers.
const maxShares = 1 << 14

// shares gives each user half of the budget of each class. The proxy process keeps these accounts, because the
// privileged process does not read records.
type shares struct {
	limits func() (keep time.Duration, maxSize int64) // nil: there are no shares
	byUser map[account]*usage
	dir    string
	size   int64 // of the trail, lately
	all    usage // of all users: that of the head file, and the records that are on their way
}

type account struct {
	issuer, subject string
	class           class
}

// ShareOut makes Add refuse the records of a user who has used half of the budget of their class. limits returns
// Config.Keep and Config.MaxSize of the trail in dir.
func (c *Client) ShareOut(dir string, limits func() (keep time.Duration, maxSize int64)) {
	c.mu.Lock()
	c.shares = shares{limits: limits, byUser: map[account]*usage{}, dir: dir}
	c.mu.Unlock()

	c.measure()
}

// HasRoom reports whether the connections of a user can have records of their own. It says no long before the trail
// refuses records, so that sums still have room.
func (c *Client) HasRoom(issuer, subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return len(c.queue) < maxQueue/4 && c.shares.hasRoom(account{issuer, subject, classConnection}, time.Now())
}

func (s *shares) hasRoom(user account, now time.Time) bool {
	if s.limits == nil {
		return true
	}

	keep, maxSize := s.limits()
	if own := s.byUser[user]; own != nil && own.isHalfUsed(user.class, now, limits{keep, maxSize / 2}) {
		return false
	}
	return s.size < maxSize*2/3 && !s.all.isHalfUsed(user.class, now, limits{keep, maxSize})
}

// measure notes the size of the trail and the use of its budgets for the shares.
func (c *Client) measure() {
	c.mu.Lock()
	dir := c.shares.dir
	c.mu.Unlock()
	names, _ := segments(dir) // without them, only the budgets of the classes hold
	var size int64
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	written, _ := readHead(dir) // without it, only the records of this process count

	c.mu.Lock()
	defer c.mu.Unlock()
	c.shares.learn(size, written.Used)
}

// learn takes the size of the trail, and the usage in its head file.
func (s *shares) learn(size int64, written usage) {
	s.size = size
	if written.Bytes[classConnection] > s.all.Bytes[classConnection] {
		s.all = written
	}
}

// take accounts for a record of n bytes. An end by an order always has room. So have all sign-ins and ends while the
// trail is less than a quarter full.
func (s *shares) take(r *api.AuditRecord, n int, now time.Time) error {
	c := classOf(r)
	isEnd := r.Action == api.AuditEnd || r.Action == api.AuditProcesses
	ordered := isEnd && slices.Contains([]session.Reason{session.ReasonKilled, session.ReasonLocked,
		session.ReasonProvider, session.ReasonMaintenance}, session.Reason(r.Reason))
	if s.limits == nil || r.Subject == "" || c == classAdmin || ordered {
		return nil
	}

	payer := account{r.Issuer, r.Subject, c}
	if r.Grant != nil { // a giver must not use up the share of the holder
		payer = account{subject: r.By, class: c}
	}

	keep, maxSize := s.limits()
	half, u := limits{keep, maxSize / 2}, s.of(payer)
	if budgets[c].essential && s.size < maxSize/4 {
		return nil
	}
	u.leak(now, half)
	if !u.add(c, int64(n+lineOverhead), half) {
		return fmt.Errorf("%w: %s of %q have %w", ErrFull, budgets[c].name, payer.subject, errBudget)
	}

	s.all.Bytes[c] += int64(n + lineOverhead)
	return nil
}

// lineOverhead is about what a line adds to its record, in bytes.
const lineOverhead = 90

// of returns the account of a user. To make room, it forgets the lightest of some others.
func (s *shares) of(user account) *usage {
	if u := s.byUser[user]; u != nil {
		return u
	}
	if len(s.byUser) >= maxShares {
		var lightest account
		least, tries := int64(math.MaxInt64), 16
		for other, u := range s.byUser {
			if used := slices.Max(u.Bytes[:]); used < least {
				lightest, least = other, used
			}
			tries--
			if tries == 0 {
				break
			}
		}
		delete(s.byUser, lightest)
	}
	s.byUser[user] = &usage{}
	return s.byUser[user]
}
