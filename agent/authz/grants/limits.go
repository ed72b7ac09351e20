// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// All nodes store each grant, and each command writes to the audit trail.
const (
	maxHeld         = 20   // grants in force, for one person
	maxRecords      = 1000 // grants and revocations that the table keeps for one person
	commandsPerHour = 300  // of one person at this node
)

type person struct{ issuer, subject string }

// limits counts for each person. The zero value is ready. It is safe for concurrent use.
type limits struct {
	mu        sync.Mutex
	underWay  map[person]int  // grants that the table may not have yet, by holder
	commands  map[person]int  // by caller
	resetTime session.Instant // of commands
}

// reserve checks the limits for a new grant. The caller must call release when the table has it.
func (k *Keeper) reserve(holder *session.Identity, by api.Caller) (release func(), err error) {
	who := person{holder.Issuer, holder.Subject}
	underWay := k.limits.addUnderWay(who, 1)
	release = func() { k.limits.addUnderWay(who, -1) }

	held := len(api.GrantsInForce(k.cfg.Table.GrantsOf(holder), k.cfg.Clock.Wall()))
	switch {
	case held+underWay > maxHeld:
		err = &api.Error{Code: api.CodeTooMany, Message: fmt.Sprintf("a user can hold at most %d grants", maxHeld),
			Hint: "revoke one that isn't needed; list them with: curfew grants"}
	case k.cfg.Table.GrantRecords(holder) >= maxRecords:
		err = &api.Error{Code: api.CodeTooMany, Message: "too many of this user's grants were revoked recently",
			Hint: "each one counts until 30 days after it ends; in the meantime, name the user in the rule"}
	default:
		err = k.limits.countCommand(by, k.cfg.Clock.Boot())
	}

	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// addUnderWay returns the new count.
func (l *limits) addUnderWay(holder person, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.underWay == nil {
		l.underWay = map[person]int{}
	}

	l.underWay[holder] += n
	if l.underWay[holder] == 0 {
		delete(l.underWay, holder)
	}
	return l.underWay[holder]
}

// countCommand returns an error if a person has sent too many. Root has no limit.
func (l *limits) countCommand(by api.Caller, now session.Instant) error {
	if isRoot(by) {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if now >= l.resetTime {
		l.commands = map[person]int{}
		l.resetTime = now.Add(time.Hour)
	}

	who := person{by.User.Issuer, by.User.Subject}
	if l.commands[who] >= commandsPerHour {
		return &api.Error{Code: api.CodeTooMany, Hint: "try again in " + l.resetTime.Sub(now).Round(time.Second).String(),
			Message: fmt.Sprintf("a user can change at most %d grants per hour", commandsPerHour)}
	}
	l.commands[who]++
	return nil
}
