// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

// killReason is what the demo's administrator gives to curfew kill.
const killReason = "laptop stolen"

// notVerified is the exit code of a kill that has no proof, as always without the kernel.
const notVerified = 3

// killRound shows a kill that reaches every node of a cluster.
func (p *player) killRound(ctx context.Context, n int) (r Result, err error) {
	r = Result{Round: "a kill in a three-node cluster", Streams: clusterSize, Enforcement: p.mode.enforcement()}
	p.say("Round %d: %s", n, r.Round)

	s, err := startCluster(ctx, p.Program, p.mode)
	if err != nil {
		return r, fmt.Errorf("start a cluster: %w", err)
	}
	defer func() { err = errors.Join(err, s.stop()) }()

	config, err := s.admit(ctx)
	if err != nil {
		return r, err
	}

	first := s.members[0]
	web, err := openWebsocket(ctx, config, func() (net.Conn, error) { return first.dialTCP(first.gateway) })
	if err != nil {
		return r, err
	}
	defer web.close()

	clients := &streams{}
	for _, m := range s.members {
		if err := clients.add(m, config); err != nil {
			return r, fmt.Errorf("open a stream through %s: %w", m.name, err)
		}
	}
	p.say("  alice has a websocket through the first node and a stream through each node")
	time.Sleep(time.Second) // time for the viewer

	if err := p.showKernelMap(ctx, s.members[1]); err != nil {
		return r, err
	}

	p.say("  an administrator runs this on the second node:\n")
	began := hostclock.Clock{}.Boot()
	if err := p.runKill(ctx, s.members[1]); err != nil {
		return r, err
	}
	done := hostclock.Clock{}.Boot()

	if err := p.showClose(ctx, &r, web); err != nil {
		return r, err
	}
	if err := p.over(ctx, clients); err != nil {
		return r, err
	}

	atClients := judge(clients.ends, done)
	atService := judge(s.upstream.take(), done)
	r.Before = clients.received()
	r.After = atClients.after + atService.after
	r.Destroyed = atService.ended
	r.Client = since(began, done, atClients)
	r.Upstream = since(began, done, atService)
	p.say("  %s", p.describeData(&r))

	return r, p.showRefusals(&r, s, config)
}

// showKernelMap prints what the kernel knows of a member's connections.
func (p *player) showKernelMap(ctx context.Context, at *member) error {
	if !p.mode.inKernel() {
		return nil
	}

	p.say("  the second node's kernel is tracking her session and both sockets of her stream:\n")
	p.say("    $ curfew connections --local")
	if report, err := p.runCurfew(ctx, at, "connections", "--local"); err != nil {
		return fmt.Errorf("list the kernel map on %s: %w\n%s", at.name, err, report)
	}
	return nil
}

// runCurfew runs the real program at a member, and prints its output.
func (p *player) runCurfew(ctx context.Context, at *member, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, p.Program, args...)
	cmd.Env = []string{"CURFEW_SOCKET=" + at.path("run/control.sock")} // no inherited variable may name a real agent
	report, err := cmd.CombinedOutput()
	for line := range strings.Lines(string(report)) {
		p.say("    %s", strings.TrimRight(line, " \n"))
	}
	p.say("")
	return report, err
}

// runKill runs the kill at a member.
func (p *player) runKill(ctx context.Context, at *member) error {
	p.say("    $ curfew kill --subject %s --reason %q", user, killReason)
	report, err := p.runCurfew(ctx, at, "kill", "--subject", user, "--reason", killReason)

	exit, failed := errors.AsType[*exec.ExitError](err)
	if !p.mode.inKernel() && failed && exit.ExitCode() == notVerified {
		p.say("  the command exits with code %d because only the kernel can prove that nothing is left", notVerified)
		return nil
	}
	if err != nil {
		return fmt.Errorf("run the kill on %s: %w\n%s", at.name, err, report)
	}
	return nil
}

// showRefusals tries a new connection of the killed session at each member, and judges the round.
func (p *player) showRefusals(r *Result, s *cluster, config *tls.Config) error {
	var open []string
	for _, m := range s.members {
		if accepted(m.dial(config)) {
			open = append(open, m.name)
		}
	}

	r.Refused = len(open) == 0
	if !p.asPromised(r) {
		return fmt.Errorf("unexpected result: %+v, accepted by %s", *r, strings.Join(open, ", "))
	}
	p.say("  all nodes refuse her new connections\n")
	return nil
}

// since measures a verdict's times from the start of the command instead of its end.
func since(began, done session.Instant, v verdict) Lateness {
	by := done.Sub(began)
	v.p50 += by
	v.p99 += by
	v.max += by
	return lateness(v)
}
