// SPDX-License-Identifier: Apache-2.0

package dialer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// readyPatience is how long a node that is not ready waits for the answers of the others, after the last has started.
const readyPatience = 2 * time.Second

// maxDeclined limits the nodes that are asked a second time.
const maxDeclined = 64

// Target is a host:port at which nodes can answer. Its host can have the addresses of several.
type Target struct {
	Address string
	// Config returns the configuration of one handshake. With ifReady, a node that is not ready must refuse it.
	Config func(ifReady bool) *tls.Config
}

// Nodes describes one connection to any of several nodes.
type Nodes struct {
	Targets []Target                // at least one; the best is the first
	Wrap    func(net.Conn) net.Conn // may be nil
	Direct  bool                    // ignore the proxy of the environment
}

// Outcome is the result of Nodes.Dial.
type Outcome struct {
	Conn    *tls.Conn // nil after an error
	Target  int       // the index of the target that Conn leads to
	Refused bool      // a node has refused a handshake
}

// Dial connects to the first node that is ready. A node that has declined gets the connection only if all others have
// failed or stay silent, so that it can tell the reason. A single address gets a single handshake. The error is that
// of the first target.
func (n Nodes) Dial(ctx context.Context) (Outcome, error) {
	s := &search{Nodes: n, declined: make(chan endpoint, maxDeclined), failed: make(chan struct{})}
	type round func(context.Context) (*tls.Conn, error)
	conn, err := FirstOf(ctx, []round{s.askAll, s.askAgain}, func(ctx context.Context, r round) (*tls.Conn, error) {
		return r(ctx)
	})
	if err != nil {
		return Outcome{Refused: s.refused.Load()}, cmp.Or(s.secondErr, s.firstErr, err)
	}

	target, _ := s.reached.Load(conn)
	return Outcome{Conn: conn, Target: target.(int), Refused: s.refused.Load()}, nil
}

// endpoint is one address of a target.
type endpoint struct {
	target  int
	connect func(context.Context, *tls.Config) (*tls.Conn, error)
}

// search is the state of one Nodes.Dial. Its two rounds run side by side.
type search struct {
	Nodes
	declined chan endpoint // from askAll to askAgain, until askAll ends
	failed   chan struct{} // closed when askAll has found no node
	refused  atomic.Bool
	reached  sync.Map // the target of each connection

	firstErr, secondErr error // of the first target, in each round
}

var errNoNode = errors.New("no node accepted the connection")

// askAll looks for a node that is ready.
func (s *search) askAll(ctx context.Context) (*tls.Conn, error) {
	defer close(s.declined)

	targets := make([]int, len(s.Targets))
	for i := range targets {
		targets[i] = i
	}
	conn, err := FirstOf(ctx, targets, func(ctx context.Context, target int) (*tls.Conn, error) {
		conn, err := s.askTarget(ctx, target)
		if target == 0 {
			s.firstErr = err
		}
		return conn, err
	})
	if err != nil {
		close(s.failed)
	}
	return conn, err
}

// askTarget looks for a node that is ready at the addresses of one target.
func (s *search) askTarget(ctx context.Context, target int) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	endpoints, err := s.endpoints(ctx, target)
	if err != nil {
		return nil, err
	}

	hasChoice := len(s.Targets) > 1 || len(endpoints) > 1
	return FirstOf(ctx, endpoints, func(ctx context.Context, e endpoint) (*tls.Conn, error) {
		conn, err := s.ask(ctx, e, hasChoice)
		if hasChoice && isAlert(err) {
			select {
			case s.declined <- e:
			default:
			}
		}
		return conn, err
	})
}

// askAgain connects to a node that has declined, whether it is ready or not.
func (s *search) askAgain(ctx context.Context) (*tls.Conn, error) {
	select {
	case <-s.failed:
	case <-time.After(time.Duration(len(s.Targets)-1)*nextAddress + readyPatience):
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	for e := range s.declined {
		if ctx.Err() != nil {
			break
		}
		limited, cancel := context.WithTimeout(ctx, Timeout)
		conn, err := s.ask(limited, e, false)
		cancel()
		if err == nil {
			return conn, nil
		}
		if e.target == 0 {
			s.secondErr = errors.Join(s.secondErr, err)
		}
	}
	return nil, errNoNode
}

func (s *search) ask(ctx context.Context, e endpoint, ifReady bool) (*tls.Conn, error) {
	conn, err := e.connect(ctx, s.Targets[e.target].Config(ifReady))
	if err == nil {
		s.reached.Store(conn, e.target)
	} else if isAlert(err) {
		s.refused.Store(true)
	}
	return conn, err
}

// endpoints returns the addresses of a target. Behind a proxy there is only one, because the proxy resolves the name.
func (s *search) endpoints(ctx context.Context, target int) ([]endpoint, error) {
	address := s.Targets[target].Address
	if !s.Direct {
		via, err := proxyFor(address)
		if err != nil {
			return nil, err
		}
		if via != nil {
			return []endpoint{{target, func(ctx context.Context, cfg *tls.Config) (*tls.Conn, error) {
				return TLS(ctx, address, cfg, s.Wrap)
			}}}, nil
		}
	}

	ips, err := lookup(ctx, address)
	var list []endpoint
	for _, ip := range ips {
		list = append(list, endpoint{target, func(ctx context.Context, cfg *tls.Config) (*tls.Conn, error) {
			return connectTo(ctx, ip, cfg, s.Wrap)
		}})
	}
	return list, err
}

// isAlert reports whether the other side has refused a handshake.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
