// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	// idleTimeout is longer than the pauses between kubectl's pings.
	idleTimeout = 15 * time.Second
	workTime    = idleTimeout + 10*time.Second
)

// The scenarios mostly wait, so all run at once. Each has a session of its own.
func testIdle(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), fmt.Sprintf("sessions: {idle_timeout: %v, idle_counts: client}", idleTimeout))

	scenarios := map[string]func(l *laptop){}
	for name, open := range streamKinds {
		scenarios["forgotten "+name] = func(l *laptop) { becomesIdle(open(l, connect)) }
	}
	for name, prefix := range map[string]string{"": connect, " with SPDY": withSPDY + connect} {
		scenarios["forgotten output"+name] = func(l *laptop) {
			becomesIdle(l.start(prefix + "kubectl exec shell -- sh -c 'while echo line; do sleep 1; done'"))
		}
		scenarios["shell in use"+name] = func(l *laptop) { useShell(l, prefix) }
		scenarios["port-forward in use"+name] = func(l *laptop) { usePortForward(l, prefix) }
		scenarios["slow cp"+name] = func(l *laptop) { copySlowly(l, prefix) }
	}

	personSite := newSite(t, c.service(t), fmt.Sprintf("sessions: {idle_timeout: %v}", idleTimeout))
	atDesktop := map[string]func(l *laptop, desktop *peers.X11){"forgotten k9s": forgetK9s, "present": watchAtDesktop}
	for name, play := range atDesktop {
		scenarios[name] = func(l *laptop) {
			desktop := peers.StartX11(l.t)
			l = newLaptop(l.t, personSite)
			l.Env = append(l.Env, desktop.Env()...)
			play(l, desktop)
		}
	}

	var all sync.WaitGroup
	defer all.Wait()
	for name, play := range scenarios {
		// One sign-in at a time, so that no session is idle while its program waits for a processor.
		signedIn := make(chan struct{})
		next := sync.OnceFunc(func() { close(signedIn) })
		all.Go(func() {
			defer next()
			t.Run(name, func(t *testing.T) {
				l := newLaptop(t, site)
				l.kubectl("get pod shell")
				next()
				play(l)
			})
		})
		<-signedIn
	}
}

func becomesIdle(r *running) {
	if code := r.exitCode(); code != 4 || !strings.Contains(r.Output(), "it was idle for too long") {
		r.t.Errorf("it has ended with %d", code)
	}
}

// forgetK9s leaves k9s open. It asks for the cluster's version every 15 seconds, and for more at its start.
func forgetK9s(l *laptop, _ *peers.X11) {
	k9s := peers.Find(l.t, "/opt/curfew-test-k9s/bin/k9s")
	l.succeeds("mkdir k9s && echo 'k9s: {skipLatestRevCheck: true}' >k9s/config.yaml") // or it would ask GitHub

	r := l.start(connect + "script -qec 'stty cols 120 rows 40; TERM=xterm " + k9s + " -c pods' /dev/null")
	r.await("shell")
	r.await("it was idle for too long")
}

func watchAtDesktop(l *laptop, desktop *peers.X11) {
	l.start(connect + "kubectl get pods -w").await("shell")
	work(func(int) { desktop.Nudge() })
	l.succeeds("curfew status")
}

// work calls step with a person's irregular pauses, for longer than the idle timeout.
func work(step func(n int)) {
	random := rand.New(rand.NewPCG(1, 2))
	for n, start := 0, time.Now(); time.Since(start) < workTime; n++ {
		time.Sleep(time.Duration(200+random.IntN(1800)) * time.Millisecond)
		step(n)
	}
}

func useShell(l *laptop, prefix string) {
	shell := openShell(l, prefix)
	work(func(n int) {
		fmt.Fprintf(shell.keyboard, "echo step %d\n", n)
		shell.await(fmt.Sprintf("step %d\n", n))
	})
}

func usePortForward(l *laptop, prefix string) {
	conn := l.start(prefix + "kubectl port-forward shell :7").dial()
	work(func(int) { probe.MustWork(l.t, conn) })
}

func copySlowly(l *laptop, prefix string) {
	source := filepath.Join(l.Home, slowFile)
	l.succeeds(fmt.Sprintf("head -c %d /dev/urandom >%s", int(workTime.Seconds())*slowRate, source))
	l.succeeds(prefix + "kubectl cp shell:" + source + " copy && cmp copy " + source)
}
