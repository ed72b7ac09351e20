// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// mishaps happen before an order. Each is aimed at a job: at its client, its node or its server.
var mishaps = []struct {
	name   string
	happen func(*round, *job) (happened bool)
}{
	{"the client closes", (*round).closeClient},
	{"the client resets", (*round).resetClient},
	{"policy cuts the person", (*round).cutByPolicy},
	{"the proxy process crashes", (*round).crashProxy},
	{"the node is upgraded", (*round).upgradeNode},
	{"the node restarts", (*round).restartNode},
	{"the connector is lost", (*round).loseConnector},
	{"the connector is lost and returns", (*round).restartConnector},
	{"the account is at its limit", (*round).limitAccount},
	{"an administrator kills at the server", (*round).killAtServer},
	{"the server crashes", (*round).crashServer},
}

// mishap lets one random mishap happen.
func (r *round) mishap(j *job) {
	for {
		m := pick(mishaps, r.random.Int())
		if m.happen(r, j) {
			r.tell("%s (%s)", m.name, j.label)
			r.counts["mishap: "+m.name]++
			return
		}
	}
}

func (r *round) closeClient(j *job) bool {
	if j.disturbed() {
		return false
	}
	j.abandoned = true
	j.stream.Close()
	return true
}

func (r *round) resetClient(j *job) bool {
	if j.disturbed() {
		return false
	}
	j.abandoned = true
	_ = j.socket.SetLinger(0) // it is closed if an order has ended it
	j.socket.Close()
	return true
}

// noteCut marks the jobs that a mishap hits, and waits until the busy clients have noticed it.
func (r *round) noteCut(isHit func(*job) bool) {
	for _, j := range r.jobs {
		if isHit(j) {
			j.cut = true
			r.waitAnswered(j)
		}
	}
}

// noteLost is noteCut for a mishap that takes the server's connection from Curfew.
func (r *round) noteLost(isHit func(*job) bool) {
	for _, j := range r.jobs {
		j.lost = j.lost || isHit(j)
	}
	r.noteCut(isHit)
}

func (r *round) killAtServer(j *job) bool {
	if j.blocked == nil || j.cut {
		return false
	}
	_, _ = j.service.observer(j.sql(j.service.kill)...) // Curfew may have been faster
	j.resets = false                                    // no order meets it

	r.noteCut(func(other *job) bool { return other == j })
	return true
}

// crashServer leaves PgBouncer out, as limitAccount does.
func (r *round) crashServer(j *job) bool {
	db := j.service.database
	if j.service.pooled {
		return false
	}

	if db.dialect == mariadb {
		r.ask(db.observer, "FLUSH ENGINE LOGS")
		db.server.Crash()
	} else { // it ends all backends if one dies
		pid, err := strconv.Atoi(r.ask(db.observer, db.thread))
		r.must(err)
		harness.Signal(r.t, pid, syscall.SIGKILL)
		_, _ = db.gatekeeper("SELECT pg_sleep(60)")
	}

	for _, other := range r.jobs {
		if other.service.database == db {
			other.thread = "0" // the server counts anew
			other.resets = false
			other.lost = other.lost || other.cut // a close just after a cut looks like a balancer's
		}
	}
	r.noteCut(func(other *job) bool { return other.service.database == db })

	r.connectJudge(db)
	r.ask(db.gatekeeper, shutGate...)
	return true
}

func (r *round) cutByPolicy(j *job) bool {
	n := r.Nodes[j.node]
	n.Configure(r.t, r.configWith(j.node, fmt.Sprintf("identity.subject != %q", j.laptop.subject)))
	n.Reload(r.t)

	r.noteCut(func(other *job) bool { return other.node == j.node && other.laptop.subject == j.laptop.subject })
	return true
}

// crashProxy also kills the older processes that still serve connections after an upgrade.
func (r *round) crashProxy(j *job) bool {
	// PgBouncer 1.18 exits with "bad client state: 0" if the sender of a cancel request dies before the answer.
	mayCancelAtPooler := func(other *job) bool {
		return other.node == j.node && other.service.pooled && other.blocked != nil && other.disturbed()
	}
	if slices.ContainsFunc(r.jobs, mayCancelAtPooler) {
		return false
	}

	n := r.Nodes[j.node]
	crashed := n.Children()
	for _, pid := range crashed {
		_ = syscall.Kill(pid, syscall.SIGKILL) // an older one may have exited
	}

	harness.Eventually(r.t, "a new proxy process", func() error {
		if slices.Contains(crashed, n.ProxyPID(r.t)) {
			return errors.New("the old one is left")
		}
		return nil
	})
	n.WaitReady(r.t)
	r.waitJoined()

	r.noteLost(func(other *job) bool { return other.node == j.node })
	return true
}

func (r *round) upgradeNode(j *job) bool {
	n := r.Nodes[j.node]
	n.Upgrade(r.t)
	return true
}

func (r *round) restartNode(j *job) bool {
	r.Nodes[j.node].Stop(r.t)
	r.Nodes[j.node].Run(r.t)
	r.waitJoined()

	r.noteLost(func(other *job) bool { return other.node == j.node })
	return true
}

func (r *round) loseConnector(j *job) bool {
	if !j.service.far || r.connectorLost {
		return false
	}
	harness.Signal(r.t, r.connector.PID(), syscall.SIGKILL)
	<-r.connector.Exited()
	r.connectorLost = true

	r.noteLost(func(other *job) bool { return other.service.far })
	return true
}

func (r *round) restartConnector(j *job) bool {
	if !r.loseConnector(j) {
		return false
	}
	r.restoreConnector()
	return true
}

func (r *round) restoreConnector() {
	if r.connectorLost {
		r.connector.Start(r.t)
		r.connectorLost = false
	}
	r.waitConnector()
}

// limitAccount leaves PgBouncer out: after one refused login, it refuses everybody for 15 seconds.
func (r *round) limitAccount(j *job) bool {
	if j.service.authority == "" || j.service.pooled || r.limited != nil {
		return false
	}
	r.limited = j.service
	r.ask(r.limited.observer, r.limited.limit)
	return true
}

// reachable reports whether a new login at a service can succeed.
func (r *round) reachable(v *databaseService) bool {
	return v != r.limited && !(v.far && r.connectorLost)
}

// repair makes all services reachable again.
func (r *round) repair() {
	if r.limited != nil {
		r.ask(r.limited.observer, r.limited.unlimit)
		r.limited = nil
	}
	r.restoreConnector()
}
