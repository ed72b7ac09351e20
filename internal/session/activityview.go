// SPDX-License-Identifier: Apache-2.0

package session

// The table reads the activity of connections only when it must, so its note can be three quarters of the idle timeout
// old. This file has the present values, for views. It changes nothing, so a look causes no message and no write.

// WithActivity returns a session whose LastActive and IdleUntil count all activity on this host. That on other nodes
// can be a tenth of the idle timeout old.
func (t *Table) WithActivity(s Session) Session {
	if s.IdleUntil == 0 || s.Ended != nil {
		return s
	}

	conns := t.currentConnectionsOf(s.ID)
	last := t.aged(lastActivity(conns, t.cfg.Clock.Boot())) // reads the sockets, so not with the lock held
	if last != 0 && last > s.LastActive {
		s.IdleUntil = s.IdleUntil.Add(last.Sub(s.LastActive))
		s.LastActive = last
	}
	return s
}

// ActivityOf returns the last activity of a connection of s, or zero. It does not regard Activity.Ignored.
func (t *Table) ActivityOf(s Session, c *Connection) Instant {
	now := t.cfg.Clock.Boot()
	last := c.Activity.Latest(now, s.IdleTimeout)
	if c.Activity.Watched() {
		last = c.Activity.watched.state().lastWork(now)
	}
	return t.aged(max(last, c.activityOfOpening(c.Since)))
}

func (t *Table) currentConnectionsOf(id ID) []*Connection {
	t.mu.Lock()
	defer t.mu.Unlock()

	if e := t.byID[id]; e != nil {
		return e.currentConnections()
	}
	return nil
}
