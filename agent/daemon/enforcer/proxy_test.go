// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The proxy process of the tests is a child of the test binary. It echoes what clients send. All
// connections belong to session 1. It carries out orders from an inherited file.

const (
	roleVar      = "CURFEW_TEST_ROLE"
	userspaceVar = "CURFEW_TEST_USERSPACE" // set: the proxy has no gate
)

func TestMain(m *testing.M) {
	run := map[string]func() error{"proxy": testProxyMain, "enforcer": testEnforcerMain,
		"late signals": lateSignalsMain}[os.Getenv(roleVar)]
	if run == nil {
		kit.NeedKernel()
		kit.Isolate()
		os.Exit(m.Run())
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, os.Getenv(roleVar)+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

type order struct {
	Do       string // see testProxy.do
	Deadline session.Instant
	Sockets  []session.Socket
}

type answer struct {
	Addr    string
	PID     int
	Caps    string
	Sockets []session.Socket
	Reloads int
	// Settings are in use; Started are those from the start of the process.
	Settings, Started string

	Report Report
	Took   time.Duration // of the kill, as the proxy sees it
	Err    string

	after func() // runs after the answer was sent, and ends the proxy
}

type testProxy struct {
	client   *Client
	tagger   *bpf.Tagger
	listener net.Listener
	hung     atomic.Bool
	deaf     atomic.Bool // ignores Drain
	refuses  atomic.Bool // new settings
	silent   atomic.Bool // does not answer new settings
	exit     chan struct{}

	mu                sync.Mutex
	socks             []session.Socket
	reloads           int
	settings, started string
}

func testProxyMain() error {
	in, err := Inherit()
	if err != nil {
		return err
	}
	settings, err := io.ReadAll(in.Settings)
	if err != nil {
		return err
	}
	if _, err := in.Settings.WriteAt([]byte("x"), 0); !errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("write to the settings: %v, want %v", err, os.ErrPermission)
	}
	p := &testProxy{exit: make(chan struct{}), settings: string(settings), started: string(settings)}
	if p.client, err = NewClient(in.Pair); err != nil {
		return err
	}
	if os.Getenv(userspaceVar) == "" {
		if p.tagger, err = bpf.NewTagger(); err != nil {
			return err
		}
		if err := p.tagger.SelfTest(uint64(bpf.Now())); err != nil {
			return err
		}
		if err := p.tagger.Open(1, bpf.Now().Add(time.Hour), bpf.Label{Subject: "alice"}); err != nil {
			return err
		}
	}
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	if p.listener, err = lc.Listen(context.Background(), "tcp4", "127.0.0.1:0"); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return p.client.Run(ctx, p.probe) })
	go p.accept()
	go p.obey(in.Control)
	if err := p.client.Ready(); err != nil {
		return err
	}
	for {
		select {
		case <-p.client.gone:
			return g.Wait()
		case <-p.exit:
			return errors.New("told to exit")
		case r := <-p.client.Reload():
			if err := p.reload(r); err != nil {
				return err
			}
		case <-p.client.Drain():
			if p.deaf.Load() {
				select {}
			}
			return p.client.Goodbye()
		}
	}
}

// probe blocks while the proxy is told to seem deadlocked.
func (p *testProxy) probe() {
	for p.hung.Load() {
		time.Sleep(5 * time.Millisecond)
	}
}

func (p *testProxy) reload(r *Reload) error {
	settings, err := io.ReadAll(r.Settings)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reloads++
	switch {
	case p.silent.Load():
		return nil
	case p.refuses.Load():
		return r.Refuse(errors.New("not\nthis one"))
	}
	p.settings = string(settings)
	return r.Accept("as you like")
}

func (p *testProxy) accept() {
	for {
		c, err := p.listener.Accept()
		if err != nil {
			return
		}
		s, err := p.tagger.Tag(c.(*net.TCPConn), 1, session.ClientLeg, 0)
		if err != nil {
			fmt.Fprintln(os.Stderr, "tag:", err)
			c.Close()
			continue
		}
		p.mu.Lock()
		p.socks = append(p.socks, s)
		p.mu.Unlock()
		go func() { _, _ = io.Copy(c, c) }() // ends with the connection
	}
}

func (p *testProxy) obey(f *os.File) {
	in, out := json.NewDecoder(f), json.NewEncoder(f)
	for {
		var o order
		if err := in.Decode(&o); err != nil {
			return
		}
		a, err := p.do(o)
		if err != nil {
			a.Err = err.Error()
		}
		if err := out.Encode(a); err != nil {
			return
		}
		if a.after != nil {
			a.after()
			return // the rest is for the next proxy
		}
	}
}

func (p *testProxy) do(o order) (a answer, err error) {
	p.mu.Lock()
	a.Sockets = append(a.Sockets, p.socks...)
	a.Reloads, a.Settings, a.Started = p.reloads, p.settings, p.started
	p.mu.Unlock()
	a.Addr, a.PID = p.listener.Addr().String(), os.Getpid()
	switch o.Do {
	case "look":
		status, err := os.ReadFile("/proc/self/status")
		if err != nil {
			return a, err
		}
		a.Caps = string(status)
	case "kill":
		if o.Sockets == nil {
			o.Sockets = a.Sockets
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		start := time.Now()
		a.Report, err = p.client.Kill(ctx, 1, o.Sockets)
		a.Took = time.Since(start)
		a.Sockets = nil
	case "move":
		err = p.tagger.Move(1, o.Deadline)
	case "hang":
		p.hung.Store(true)
	case "unhang":
		p.hung.Store(false)
	case "deaf":
		p.deaf.Store(true)
	case "exit":
		a.after = func() { close(p.exit) }
	case "garble":
		a.after = func() { _, _ = p.client.conn.Write([]byte("garbage")) } // or it is gone already
	case "refuse":
		p.refuses.Store(true)
	case "silent":
		p.silent.Store(true)
	default:
		err = fmt.Errorf("unknown order %q", o.Do)
	}
	return a, err
}

// quiet returns a logger whose output is shown only if the test fails.
func quiet(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelInfo}))
}
