// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/proxy"
)

// labelOf returns dialout.Request.Login for a dial. Each node has its own labels, so no process is counted twice.
func (h *Hub) labelOf(d proxy.ConnectorDial) string {
	if d.Login == "" {
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, h.cfg.Identity.ID(), d.Login, d.SpareShared)))
}

// loginOf returns what became of ConnectorDial.Login. It is zero if the catalog already lists the host as untracked.
func (h *Hub) loginOf(d proxy.ConnectorDial, instance string, a dialout.Answer) session.ConnectorLogin {
	if d.Login == "" {
		return session.ConnectorLogin{}
	}
	if a.Tracked {
		return session.ConnectorLogin{Instance: instance, Label: h.labelOf(d)}
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if host := h.hosts[d.Connector]; host != nil && host.Tracks {
		return session.ConnectorLogin{Instance: instance}
	}
	return session.ConnectorLogin{}
}

// updateTracks takes entry.Tracks from the newest spare, and reports whether it changed. Hub.mu must be held.
func (h *host) updateTracks() bool {
	if len(h.spares) == 0 {
		return false
	}

	before := h.Tracks
	tracks := h.spares[len(h.spares)-1].tracks
	h.Tracks = tracks != nil && *tracks
	return h.Tracks != before
}

// Generation implements logins.Connectors.
func (h *Hub) Generation(name string) (g dialout.Generation, isKnown bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	return dialout.GenerationOf(h.removals[name]), h.hosts[name] != nil || !h.isLoaded
}

// AskLogins implements logins.Connectors.
func (h *Hub) AskLogins(ctx context.Context, name, instance string, r dialout.Request) (io.Reader, error) {
	if h.hasSpare(name, func(s *spare) bool { return s.instance == instance && s.tracks == nil }) {
		return nil, logins.ErrUntracked // the request would make that release drop its spares
	}

	for ctx.Err() == nil {
		s, _, err := h.take(ctx, name, waiter{wants: func(other string) bool { return other == instance }, urgent: true})
		if errors.Is(err, errRetired) {
			s, err = h.agent.Borrow(ctx, name, instance)
		}
		if err != nil {
			break
		}
		context.AfterFunc(ctx, func() { s.Close() })

		var a dialout.Answer
		switch {
		case dialout.Send(s, r) != nil, dialout.Receive(s, dialout.MaxFromConnector, &a) != nil:
			s.Close() // it can be from before the host's reboot
		case a.Error != "":
			return nil, errors.New(a.Error)
		case !a.Tracked:
			return nil, logins.ErrUntracked
		default:
			return s, nil
		}
	}
	return nil, logins.ErrSilent
}

// IsConnected implements logins.Connectors.
func (h *Hub) IsConnected(name, instance string) bool {
	return !h.Away(name, proxy.ConnectorRoute{Instance: instance})
}
