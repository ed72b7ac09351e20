// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// takeVictim removes a user from the live ones. It prefers one with a connection through a node with a fault.
func (w *world) takeVictim(m move) *user {
	candidates := slices.DeleteFunc(slices.Clone(w.known), func(u *user) bool {
		return !slices.ContainsFunc(w.traffic.running(u.lasting), func(f *flow) bool {
			return slices.Contains(w.troubled, w.rec.connection(f.id).node)
		})
	})
	if len(candidates) == 0 {
		candidates = w.known
	}
	victim := candidates[m.choice%len(candidates)]
	isVictim := func(u *user) bool { return u == victim }
	w.known, w.users = slices.DeleteFunc(w.known, isVictim), slices.DeleteFunc(w.users, isVictim)
	return victim
}

// kill ends a session by its ID, its subject or its group.
func (w *world) kill(m move) {
	u := w.takeVictim(m)
	selectors := []string{u.session, "--subject=" + u.subject, "--group=" + groupOf(u.subject)}
	w.endSession(w.nodeFor(m), u, kill, selectors[m.choice>>10%len(selectors)])
	w.count("kills")
}

// lock locks a user out. When the faults have healed, the user must be refused until the unlock, and no longer.
func (w *world) lock(m move) {
	u, n := w.takeVictim(m), w.nodeFor(m)
	w.endSession(n, u, lock, "--subject="+u.subject)
	w.count("locks")
	w.afterHealing(func() {
		w.waitLocked(u)
		if _, err := w.login(u.subject, ""); err == nil || !strings.Contains(err.Error(), "lock") {
			w.t.Fatalf("the sign-in of %s, who is locked out: %v", u.subject, err)
		}
		w.note("unlock %s at %v", u.subject, n)
		n.MustCurfew(w.t, "unlock", "--subject", u.subject, "--wait", harness.Timeout.String())
		again := kit.Must(w.login(u.subject, ""))(w.t)
		w.users = append(w.users, again)
	})
}

// endSession kills or locks once. Nodes that have not answered must learn of it by themselves when they are back.
func (w *world) endSession(n *node, u *user, verb, selector string) {
	confirmed := w.order(n, u, verb, selector)
	w.afterHealing(func() {
		w.waitEnded("the connections of an ended session to end", u.lasting)
		if !confirmed {
			w.count("kills and locks that not every node confirmed")
			w.killUntilConfirmed(n, u)
		}
	})
}

func (w *world) killUntilConfirmed(n *node, u *user) {
	harness.Eventually(w.t, "all nodes to confirm a kill", func() error {
		if !w.order(n, u, kill, "--subject="+u.subject) {
			return fmt.Errorf("%v cannot confirm it for %s", n, u.subject)
		}
		return nil
	})
}

func (w *world) waitLocked(u *user) {
	for _, n := range w.nodes {
		harness.Eventually(w.t, fmt.Sprintf("%v to know the lock of %s", n, u.subject), func() error {
			locks, err := n.Control.Locks(w.t.Context())
			if !slices.ContainsFunc(locks, func(l api.Lock) bool { return l.Subject == u.subject }) {
				return fmt.Errorf("it has %+v, %v", locks, err)
			}
			return nil
		})
	}
}

// order runs "curfew kill" or "curfew lock", and notes what the answer promises. It reports whether the exit status
// speaks for all nodes.
func (w *world) order(n *node, u *user, verb, selector string) (confirmed bool) {
	w.orders++
	reason, wait := fmt.Sprintf("soak order %d", w.orders), "10s"
	if w.faulty {
		wait = "1s"
	}
	w.note("%s %s at %v (%s)", verb, selector, n, reason)
	e := end{kind: verb, began: now()}
	result := n.Curfew(w.t, verb, selector, "--reason", reason, "--wait", wait, "-o", "json")
	returned := now()
	var answer api.KillResult
	answered := json.Unmarshal([]byte(result.Stdout), &answer) == nil && answer.Took > 0
	confirmed = result.Code == 0 || result.Code == 1 || onlyStatementsLeft(answer)
	var bound []string
	for i, binds := range w.boundNodes(answer, confirmed) {
		if e.binds[i] = never; binds {
			e.binds[i], bound = returned, append(bound, nodeName(i))
		}
	}
	w.rec.addEnd(u.session, e)
	w.note("exit status %d binds %v. %s", result.Code, bound, firstError(result.Stderr))
	if !answered || answer.Unstored != "" || !confirmed && !w.faulty {
		w.t.Fatalf("%v has not carried out the %s: %+v", n, verb, result)
	}
	if slices.ContainsFunc(answer.Nodes, func(k api.KilledNode) bool { return k.State == api.KillUnstored }) {
		w.t.Fatalf("a node has not stored the %s in its reserve: %+v", verb, result)
	}
	w.addOrder(order{at: returned, node: n.Name, reason: reason, lock: verb == lock}, answer)
	return confirmed
}

// onlyStatementsLeft reports whether all nodes have confirmed an order, but PostgreSQL has not shown the end of a
// statement. The agents have no login there, so a crash during a statement is rightly reported for an hour.
func onlyStatementsLeft(answer api.KillResult) bool {
	otherProblem := func(p api.OrderProblem) bool { return p.Kind != api.ProblemStatementMayRun }
	otherService := func(s api.RunningStatement) bool { return s.Service != "db" }

	return len(answer.Running) > 0 && !slices.ContainsFunc(answer.Running, otherService) &&
		!slices.ContainsFunc(answer.Verdict.Failures(), otherProblem)
}

// addOrder notes what the audit trail must have.
func (w *world) addOrder(o order, answer api.KillResult) {
	for _, id := range answer.Sessions {
		o.sessions = append(o.sessions, id.String())
	}
	if o.unrecorded = answer.Unrecorded != ""; o.unrecorded {
		w.count("kills and locks that reported a missing record")
	}
	w.rec.with(func(h *history) { h.orders = append(h.orders, o) })
}

// boundNodes returns the nodes that must pass nothing after an answer. An agent that is down compares its sessions
// with another node before it serves. So it is bound if all others are.
func (w *world) boundNodes(answer api.KillResult, confirmed bool) (bound [nodeCount]bool) {
	allRunning := true
	for i, n := range w.nodes {
		bound[i] = slices.ContainsFunc(answer.Nodes, func(k api.KilledNode) bool {
			return k.Name == n.Name && k.State == api.KillAcknowledged
		})
		allRunning = allRunning && (bound[i] || n.down)
	}
	if confirmed || allRunning {
		return [nodeCount]bool{true, true, true}
	}
	return bound
}

func firstError(stderr string) string {
	_, rest, _ := strings.Cut(stderr, "error: ")
	line, _, _ := strings.Cut(rest, "\n")
	return line
}
