// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"bytes"
	"errors"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
)

// signingServer is implemented by signer.Server.
type signingServer interface {
	Use(signer.Services) error
	Close()
}

// authorities gives the signer the keys and accounts of the settings that the proxy process uses. Only one goroutine
// may use it.
type authorities struct {
	signingServer
	accepted signer.Services // nil before the first settings
	offered  signer.Services // nil unless the proxy process may still accept content
	content  []byte
}

// offer makes the signer use new settings before the proxy process does, so that it refuses no new account.
func (a *authorities) offer(services signer.Services, content []byte) error {
	if err := a.Use(services); err != nil {
		a.offered = nil
		return err
	}
	if a.accepted == nil {
		a.accepted = services
	} else {
		a.offered, a.content = services, content
	}
	return nil
}

// decide keeps the last offer, or goes back to the settings before. It does nothing for a nil a.
func (a *authorities) decide(accepted bool) {
	switch {
	case a == nil || a.offered == nil:
	case accepted:
		a.accepted, a.offered = a.offered, nil
	default:
		_ = a.Use(a.accepted) // the socket for these exists
	}
}

// follow notices that the proxy process has accepted an offer after the reload has given up.
func (a *authorities) follow(inUse *enforcer.Settings) {
	if a.offered != nil && bytes.Equal(inUse.Content, a.content) {
		_ = a.Use(a.offered) // the socket for these exists
		a.decide(true)
	}
}

// resume reads the keys that the settings in use name, after an upgrade.
func (a *authorities) resume(inUse enforcer.Settings) error {
	c, err := configIn(&inUse)
	if err != nil {
		return err
	}
	services, unread := signer.Load(c)
	return errors.Join(unread, a.offer(services, nil))
}
