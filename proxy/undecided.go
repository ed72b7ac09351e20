// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A client of Redis can stay silent for hours before its first command names its user. Until then, it has no connection
// to the server, and the kernel does not know it. It counts for Service.MaxConnections and for maxStarting. This file
// does for it what the gate does for an admitted connection.

// undecidedKeepAlive finds a client that has vanished, after about as long as the default pause_timeout.
var undecidedKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: time.Minute, Count: 30}

// KeepWaiting implements wire.Proxy.
func (s *startup) KeepWaiting() (bool, error) {
	if len(s.grants) == 1 || s.sharedPort {
		return false, nil
	}

	now := s.proxy.cfg.Clock.Boot()
	if s.waitingSince == 0 {
		s.waitingSince = now
		_ = s.client.SetKeepAliveConfig(undecidedKeepAlive) // fails on a closed socket only
	}

	s.mu.Lock()
	aborted := s.cause != nil
	s.mu.Unlock()
	limit := s.service.MaxDuration
	switch {
	case aborted:
		return false, errAborted
	case s.proxy.isClosed(): // after an upgrade or a stop, this process admits no connection
		return false, session.Refuse(session.ReasonDrain, nil)
	case limit > 0 && now >= s.waitingSince.Add(limit):
		return false, session.Refuse(session.ReasonHandshakeTime, errors.New("no command within absolute_timeout"))
	}

	_, err := s.find()
	if err == nil {
		err = s.checkSettings()
	}
	return err == nil, err
}

// Account implements wire.Proxy. After a wait, it asks the policy again.
func (s *startup) Account(asked string) (*wire.Account, error) {
	if s.waitingSince != 0 {
		if err := s.checkAgain(); err != nil {
			return nil, err
		}
	}
	if err := s.checkSettings(); err != nil {
		return nil, err
	}
	return s.chooseAccount(asked)
}

// checkSettings refuses a connection that would log in with settings that a reload has replaced.
func (s *startup) checkSettings() error {
	present := s.proxy.routes.Load().services[s.service.Name]
	if present != nil && present.logsInLike(s.service) {
		return nil
	}

	return session.Refuse(session.ReasonDenied, &wire.AccountError{
		Message: "the settings for " + s.service.Name + " just changed", Hint: "Connect again."})
}

// logsInLike reports whether both services reach the same server in the same way, with the same accounts. Passwords do
// not count, because each login takes the present one.
func (s *service) logsInLike(other *service) bool {
	sameAccount := func(a, b Account) bool { return a.Name == b.Name && a.usesCertificate() == b.usesCertificate() }

	return s.protocol == other.protocol &&
		s.Upstream.is(other.Upstream.Address) &&
		s.Upstream.ProxyProtocol == other.Upstream.ProxyProtocol &&
		sameTrust(s.Upstream.TLS, other.Upstream.TLS) &&
		slices.EqualFunc(s.Accounts, other.Accounts, sameAccount)
}

func sameTrust(a, b *tls.Config) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.ServerName == b.ServerName && a.InsecureSkipVerify == b.InsecureSkipVerify && a.RootCAs.Equal(b.RootCAs)
}

func (p *Proxy) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}
