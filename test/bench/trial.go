// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// setup has what a subject needs to start.
type setup struct {
	runDir    string // for files of the whole run
	dir       string // for files of one trial
	program   string // the build of curfew
	pki       *pki
	protocol  string // of the service
	tunnel    bool   // clients connect to a local port, without TLS
	connector bool   // the host of the upstream dials out
	ends      bool   // the connection will be ended, and peers have their best settings for that
	upstream  string
	auth      string // the server that nginx asks about web requests
	// accountAddr is the address of a second service, which has an account. Both then have upstream_tls.
	accountAddr string

	accept   func() (net.Conn, error) // returns the upstream's end of a connection, with ends
	database *process                 // PostgreSQL
}

// trial is one load on one subject, in one round.
type trial struct {
	setup
	*target
	ctx    context.Context
	sizes  sizes
	values map[string]float64 // by metric
}

// run applies every load to its subjects once per round.
func run(ctx context.Context, o options, loads []load, subjects []subject) (results, error) {
	dir, err := publicTempDir("", "curfew-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s := setup{runDir: dir, program: o.program}
	if s.pki, err = newPKI(dir); err != nil {
		return nil, err
	}
	if s.program == "" && slices.ContainsFunc(subjects, func(s subject) bool { return s.ours }) {
		if s.program, err = buildCurfew(ctx, dir); err != nil {
			return nil, err
		}
	}
	all, began := make(results), time.Now()
	for round := range o.rounds {
		for _, l := range loads {
			turns := l.subjectsAmong(subjects)
			for i := range turns {
				subject := turns[(i+round)%len(turns)]
				if err := measure(ctx, o, l, subject, s, all); err != nil {
					return nil, fmt.Errorf("%s, %s: %w", l.name, subject.name, err)
				}
			}
		}
		fmt.Fprintf(os.Stderr, "round %d of %d done after %v\n", round+1, o.rounds, time.Since(began).Round(time.Second))
	}
	return all, nil
}

// publicTempDir makes a directory that servers can enter after they have changed their user.
func publicTempDir(parent, pattern string) (string, error) {
	dir, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

// measure starts an upstream and a subject, applies a load, and stops both.
func measure(ctx context.Context, o options, l load, subject subject, s setup, into results) (err error) {
	if s.dir, err = publicTempDir(s.runDir, "trial-"); err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	s.protocol, s.tunnel, s.connector = l.protocol, l.tunnel, l.connector
	s.ends = l.ends
	stopUpstream, err := l.upstream(ctx, &s)
	if err != nil {
		return fmt.Errorf("start the upstream: %w", err)
	}
	defer stopUpstream()
	t := &trial{setup: s, target: new(target), ctx: ctx, sizes: o.sizes, values: make(map[string]float64)}
	defer t.stop()
	if err := subject.start(ctx, s, t.target); err != nil {
		return fmt.Errorf("start: %w%s", err, t.logs())
	}
	if o.pids {
		fmt.Fprintf(os.Stderr, "%s, %s: pids %s\n", l.name, subject.name, joinPIDs(t.pids()))
	}
	if o.perf != "" && subject.name == curfew {
		stop, err := startPerf(ctx, o.perf, t)
		if err != nil {
			return err
		}
		defer stop()
	}
	if err := l.take(t); err != nil {
		return fmt.Errorf("%w%s", err, t.logs())
	}
	for name, v := range t.values {
		into.add(subject.name, name, v)
	}
	return ctx.Err()
}

func joinPIDs(pids []int) string {
	var list []string
	for _, pid := range pids {
		list = append(list, strconv.Itoa(pid))
	}
	return strings.Join(list, ",")
}

// startPerf records a profile of the trial's processes until stop is called.
func startPerf(ctx context.Context, file string, t *trial) (stop func(), err error) {
	cmd := exec.Command("perf", "record", "-g", "-o", file, "-p", joinPIDs(t.pids()))
	perf, err := launch(ctx, t.dir, cmd, syscall.SIGINT)
	if err != nil {
		return nil, err
	}
	// Perf does not say when it has attached.
	if err := pause(ctx, time.Second); err != nil || perf.exited() {
		perf.stop()
		return nil, fmt.Errorf("perf does not record%s", perf.logTail())
	}
	return perf.stop, nil
}

// client returns a client of the subject.
func (t *trial) client() *client {
	if t.plain {
		return &client{addr: t.addr}
	}
	config := t.pki.clientConfig()
	if t.connector {
		config.ServerName = t.serviceName()
	}
	return &client{addr: t.addr, config: config}
}

// cost is the CPU time of the target and the elapsed time.
type cost struct{ cpu, wall time.Duration }

// costOf measures some work. The CPU time runs from a quiet target to a quiet target, so it includes deferred work.
func (t *trial) costOf(work func() error) (cost, error) { return t.costWithin(0, work) }

// costOfConnections is costOf for work that opens many connections. It also waits for their audit records.
func (t *trial) costOfConnections(work func() error) (cost, error) {
	return t.costWithin(t.defers, work)
}

func (t *trial) costWithin(after time.Duration, work func() error) (cost, error) {
	before, err := t.quietCPU(t.ctx)
	if err != nil {
		return cost{}, err
	}
	start := time.Now()
	if err := work(); err != nil {
		return cost{}, err
	}
	wall := time.Since(start)
	if err := pause(t.ctx, after); err != nil {
		return cost{}, err
	}
	end, err := t.quietCPU(t.ctx)
	return cost{end - before, wall}, err
}

// perUnit returns microseconds per unit.
func perUnit(d time.Duration, n int) float64 {
	return float64(d) / float64(time.Microsecond) / float64(n)
}
