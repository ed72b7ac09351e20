// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// watch polls the kernel's session map, and keeps the last deadline of each session. It reads the map itself, because
// bpf.Pinned also walks all sockets of the host, which would keep a processor busy.
type watch struct {
	sessions *ebpf.Map
	stop     chan struct{}
	done     chan struct{}
	err      error // of the last read; valid when done is closed

	mu        sync.Mutex
	deadlines map[session.ID]session.Instant
}

// kernelSession is struct session of bpf/types.h.
type kernelSession struct {
	Deadline session.Instant
	Opened   session.Instant
	ID       session.ID
	Subject  [128]byte
}

// watchInterval is much shorter than the time between the last change of an idle deadline and the session's end.
const watchInterval = 2 * time.Millisecond

func startWatch(t testing.TB, instance string) *watch {
	t.Helper()
	root := kit.Must(bpffs.Find())(t)
	sessions, err := ebpf.LoadPinnedMap(filepath.Join(root, "curfew", instance, "sessions"), nil)
	kit.Check(t, err)

	w := &watch{
		sessions:  sessions,
		stop:      make(chan struct{}),
		done:      make(chan struct{}),
		deadlines: map[session.ID]session.Instant{},
	}
	go w.run()
	t.Cleanup(func() {
		close(w.stop)
		<-w.done
		if err := errors.Join(w.err, sessions.Close()); err != nil {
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
		w.read()
	}
}

func (w *watch) read() {
	var number uint64
	var entry kernelSession

	entries := w.sessions.Iterate()
	for entries.Next(&number, &entry) {
		w.mu.Lock()
		w.deadlines[entry.ID] = entry.Deadline
		w.mu.Unlock()
	}
	w.err = entries.Err() // the map can change during a read; the next read tries again
}

func (w *watch) deadlineOf(id session.ID) session.Instant {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.deadlines[id]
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
