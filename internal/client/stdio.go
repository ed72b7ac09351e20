// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/sshrefusal"
)

type stdio struct {
	io.Reader
	io.Writer
}

// CloseWrite closes the output.
func (s stdio) CloseWrite() error {
	if c, ok := s.Writer.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// endEarly is for carry. Pipes have no reset, so only the caller's error shows that the stream was cut.
func (s stdio) endEarly(error) { _ = s.CloseWrite() }

// StdioConfig describes one connection through standard input and output, as for ssh's ProxyCommand.
type StdioConfig struct {
	Agent   *Agent
	Service string
	In      io.Reader
	Out     io.Writer
	// Login lets a person at a terminal sign in, with OpenBrowser, if the service needs that.
	Login bool
	// Log gets messages for the user while the connection is open. It may be nil.
	Log io.Writer
}

// ConnectStdio connects In and Out with a service. It returns nil when both have ended their streams, and an
// *EndedError if the session has ended. It tells an SSH client in its own protocol why it is refused.
func ConnectStdio(ctx context.Context, cfg StdioConfig) error {
	p := &pipes{stdio: stdio{cfg.In, cfg.Out}, arrived: make(chan struct{})}
	go p.readFirst() // nothing can interrupt a read of standard input
	t, conn, err := p.open(ctx, cfg)
	if err != nil && cfg.Login {
		err = loginAtTerminal(ctx, cfg, err)
		if err == nil {
			t, conn, err = p.open(ctx, cfg)
		}
	}
	if err == nil {
		err = t.carry(ctx, conn, p, p.endEarly)
	}
	if err != nil && ctx.Err() == nil && !p.answered.Load() {
		p.refuseSSH(cfg.Agent.sshRefusal(err))
	}
	return err
}

// pipes is a stdio that keeps the first bytes of its input.
type pipes struct {
	stdio
	arrived  chan struct{} // closed when first and firstErr are set
	first    []byte
	firstErr error
	taken    int         // bytes of first that have gone on
	answered atomic.Bool // the output has got bytes
}

func (p *pipes) readFirst() {
	defer close(p.arrived)
	buf := make([]byte, 8<<10) // fits into a new socket's buffer
	n, err := p.Reader.Read(buf)
	p.first, p.firstErr = buf[:n], err
}

func (p *pipes) Read(b []byte) (int, error) {
	<-p.arrived
	n := copy(b, p.first[p.taken:])
	p.taken += n
	switch {
	case n > 0:
		return n, nil
	case p.firstErr != nil:
		return 0, p.firstErr
	}
	return p.Reader.Read(b)
}

func (p *pipes) Write(b []byte) (int, error) {
	p.answered.Store(true)
	return p.Writer.Write(b)
}

// open connects, and sends the first bytes, while it asks the agent about the service. The agent's answer then arrives
// together with that of the service, and costs no time.
func (p *pipes) open(ctx context.Context, cfg StdioConfig) (t *Tunnel, conn *tls.Conn, err error) {
	signedIn, err := cfg.Agent.SignedIn()
	if err != nil {
		return nil, nil, err
	}
	known := signedIn.Store.loadCluster()
	asked := make(chan struct{})
	var refusal error
	go func() {
		defer close(asked)
		t, refusal = signedIn.openTunnel(ctx, cfg.Service, cmp.Or(cfg.Log, io.Discard))
	}()
	p.taken = 0
	listed, early := known.find(cfg.Service, signedIn.Named())
	early = early || known.Cluster == ""
	if early {
		conn, err = newTunnel(signedIn, api.Service{Name: cfg.Service}, nil).dialToCarry(ctx)
	}
	if conn == nil {
		<-asked
		// With a connection, the agent would have seen the attempt itself.
		signedIn.ReportRefusal(ctx, cfg.Service, refusal)
		if refusal == nil && (!early || known != signedIn.Store.loadCluster()) { // it is new, or has moved
			conn, err = t.dialToCarry(ctx)
		}
		return t, conn, cmp.Or(refusal, err)
	}

	// The named node may have its own service by now. Another server must then get no byte.
	arrived := p.arrived
	if _, host := api.SplitService(cfg.Service); host == listed.Connector && listed.Server != "" {
		if !known.servedAt(signedIn.Named(), listed.Nodes) {
			arrived = nil
		}
	}

	select {
	case <-asked:
	case <-arrived:
		// After a sign-in the bytes go again, which is harmless in SSH.
		if serviceName().MatchString(cfg.Service) && (!cfg.Login || sshrefusal.IsClient(p.first)) {
			p.taken, _ = conn.Write(p.first) // the next write gets the same error
		}
		<-asked
	}
	if refusal != nil {
		resetNow(conn.NetConn())
	}
	return t, conn, refusal
}

// refuseSSH tells an SSH client the reason. With ControlPersist, the user never sees our standard error.
func (p *pipes) refuseSSH(message []byte) {
	told := make(chan struct{})
	go func() {
		defer close(told)
		<-p.arrived
		if sshrefusal.IsClient(p.first) {
			_, _ = p.Writer.Write(message)            // it may be gone
			_, _ = p.Reader.Read(make([]byte, 8<<10)) // its offer of algorithms
		}
	}()
	select {
	case <-told:
	case <-time.After(failedPatience):
	}
}
