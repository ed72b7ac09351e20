// SPDX-License-Identifier: Apache-2.0

//go:build linux

package zero

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/bpf"
)

// watch polls the kernel's session map. It keeps the last deadline and gate statistics of each session.
type watch struct {
	pinned *bpf.Pinned
	stop   chan struct{}
	done   chan struct{}

	mu   sync.Mutex
	last map[session.ID]bpf.PinnedSession
	err  error
}

// watchInterval is much shorter than the time between the last change of an idle deadline and the session's end.
const watchInterval = 2 * time.Millisecond

func startWatch(t testing.TB, instance string) *watch {
	t.Helper()
	p, err := bpf.OpenPinned(instance)
	if err != nil {
		t.Fatal(err)
	}
	w := &watch{pinned: p, stop: make(chan struct{}), done: make(chan struct{}), last: map[session.ID]bpf.PinnedSession{}}
	go w.run()
	t.Cleanup(func() {
		close(w.stop)
		<-w.done
		if err := errors.Join(w.err, p.Close()); err != nil {
			t.Errorf("watch sessions: %v", err)
		}
	})
	return w
}

func (w *watch) run() {
	defer close(w.done)
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		select {
		case <-w.stop:
			return
		case <-tick.C:
		}
		list, err := w.pinned.Sessions()
		w.mu.Lock()
		for _, s := range list {
			w.last[s.Label.Session] = s
		}
		w.err = err // the map can change during a read; the next read tries again
		w.mu.Unlock()
	}
}

func (w *watch) of(id session.ID) bpf.PinnedSession {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last[id]
}

// timeWaitTimer marks a TIME_WAIT entry, which has no payload and answers with a reset. The state column alone is ambiguous, because it can
// be that of FIN_WAIT2 (get_timewait4_sock in net/ipv4/tcp_ipv4.c).
const timeWaitTimer = "03:"

// sockets returns the TCP sockets in the network namespace of a process, by local and remote port in hexadecimal.
func sockets(pid int) (map[string]bool, error) {
	list := map[string]bool{}
	for _, name := range []string{"tcp", "tcp6"} {
		body, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/net/" + name)
		if err != nil {
			return nil, err
		}
		for _, line := range strings.Split(string(body), "\n")[1:] {
			f := strings.Fields(line)
			if len(f) > 5 && !strings.HasPrefix(f[5], timeWaitTimer) {
				list[portOf(f[1])+portOf(f[2])] = true
			}
		}
	}
	return list, nil
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':'):] }

func (f flow) ports() string { return fmt.Sprintf(":%04X:%04X", f.local.Port(), f.remote.Port()) }
