// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// Connectors reach only the newest process, because it has the listeners. An old process borrows their connections, for
// its cancels and for the last requests of browsers.

// maxLendWait limits how long an old process can keep a request for a spare open.
const maxLendWait = time.Minute

// spareWanted asks for a connection of a connector.
type spareWanted struct {
	Connector, Instance string
	Timeout             time.Duration
}

// spareLent comes with the socket, unless it has an error.
type spareLent struct {
	Instance string
	Err      *fault

	socket *net.TCPConn
}

// Borrow returns the results of Config.Lend in the newest process. Ctx must have a deadline.
func (s *Switch) Borrow(ctx context.Context, connector, instance string) (*net.TCPConn, string, error) {
	select {
	case <-s.moved:
	case <-ctx.Done():
		return nil, "", ctx.Err()
	}
	until, _ := ctx.Deadline()
	var a spareLent
	if err := s.next.Load().link.call(ctx, kindSpare, spareWanted{connector, instance, time.Until(until)}, &a); err != nil {
		return nil, "", err
	}
	return a.socket, a.Instance, a.Err.err()
}

// takeSocket implements withSocket.
func (a *spareLent) takeSocket(f *frame) (err error) {
	if a.Err == nil {
		a.socket, err = socket[*net.TCPConn](f, net.FileConn)
	}
	return err
}

// lend answers Borrow.
func (r *relay) lend(id uint64, m spareWanted) {
	ctx, cancel := context.WithTimeout(context.Background(), min(m.Timeout, maxLendWait))
	defer cancel()
	spare, err := r.owner.cfg.Hub.Lend(ctx, m.Connector, m.Instance)
	if err != nil {
		r.reply(id, spareLent{Err: faultOf(err)}, err)
		return
	}
	tcp := tcpstate.Socket(spare.Conn)
	defer tcp.Close()
	r.link.finish(id, spareLent{Instance: spare.Instance}, tcp)
}
