// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Predecessor is the old process during a handover, as the new one sees it. Call its methods in their order. After an
// error the process must exit.
type Predecessor struct {
	// Listeners are those of the old process, by their configured addresses. The caller must close them.
	Listeners map[string]*net.TCPListener

	link *link
}

// Meet begins a handover at the other end of the socket of Switch.Offer. It closes the file, and reads Offer.State.
func Meet(f *os.File, state any) (*Predecessor, error) {
	l, err := linkOf(f)
	if err != nil {
		return nil, err
	}
	var g greeting
	if err := l.expect(kindGreeting, &g); err != nil {
		return nil, err
	}
	if g.Refusal != "" {
		return nil, errors.New(g.Refusal)
	}
	p := &Predecessor{Listeners: map[string]*net.TCPListener{}, link: l}
	err = l.expect(kindState, state)
	for i := 0; i < g.Listeners && err == nil; i++ {
		err = p.takeListener()
	}
	return p, err
}

func (p *Predecessor) takeListener() error {
	f, err := p.link.read()
	if err != nil {
		return err
	}
	defer f.close()
	var addr string
	if err := f.decode(&addr); err != nil {
		return err
	}
	if p.Listeners[addr], err = socket[*net.TCPListener](f, net.FileListener); err != nil {
		return fmt.Errorf("listener %s: %w", addr, err)
	}
	return nil
}

// CopyTable passes all parts of the old table to adopt.
func (p *Predecessor) CopyTable(adopt func(session.Contents)) error {
	for {
		f, err := p.link.read()
		if err != nil {
			return err
		}
		if f.close(); f.kind == kindCopied {
			return nil
		}
		if err := with(f, adopt); err != nil {
			return err
		}
	}
}

// AwaitCommit calls ask, which must ask the privileged process for the commit. It returns when the old process has
// released the state directory, and reads the state of Commitment.Release.
func (p *Predecessor) AwaitCommit(ask func() error, state any) error {
	if err := errors.Join(p.link.tell(kindPrepared, nil), p.link.expect(kindQuiet, nil)); err != nil {
		return err
	}
	if err := ask(); err != nil {
		return err
	}
	return p.link.expect(kindState, state)
}

// TakeOver passes the last changes of the old table to adopt, and makes the stand-ins. It reads the state of
// Commitment.Complete. New connections wait from now on, so the caller must soon call Switch.Run.
func (p *Predecessor) TakeOver(s *Switch, adopt func(session.Contents) error, state any) error {
	var last final
	err := errors.Join(p.link.tell(kindTake, nil), p.link.expect(kindState, state))
	if err == nil {
		err = p.link.expect(kindFinal, &last)
	}
	if err != nil {
		return err
	}
	if last.Processes > MaxProcesses {
		return fmt.Errorf("%d old processes: the limit is %d", last.Processes, MaxProcesses)
	}
	if err := adopt(last.Changes); err != nil {
		return err
	}
	s.cfg.Terminator.Adopt(last.Entries, func() {
		for i := 1; i <= last.Processes && err == nil; i++ {
			err = p.takeProcess(s, i == last.Processes)
		}
	})
	return err
}

// takeProcess reads about an old process. The last one is the predecessor itself.
func (p *Predecessor) takeProcess(s *Switch, last bool) error {
	f, err := p.link.read()
	if err != nil {
		return err
	}
	defer f.close()
	var m process
	if err := f.decode(&m); err != nil {
		return err
	}
	l := p.link
	if !last {
		conn, err := socket[*net.UnixConn](f, net.FileConn)
		if err != nil {
			return fmt.Errorf("link to process %d: %w", m.PID, err)
		}
		l = newLink(conn)
	}
	s.addRelay(l, &m)
	return nil
}
