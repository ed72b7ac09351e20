// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
	"github.com/curfew-proxy/curfew/internal/session"
)

// refusalPatience is enough to read what a server has already sent.
const refusalPatience = 50 * time.Millisecond

// explainRegister returns the refusal for a connection that could not be registered. An sshd that turns us away closes
// its socket at once. Then that is the cause, and not a fault of this node.
func (c *conn) explainRegister(err error) error {
	err = orReason(session.ReasonRegister, err)
	if c.service.Protocol != ProtocolSSH || session.ReasonOf(err) != session.ReasonRegister {
		return err
	}

	first := make([]byte, 64)
	_ = c.upstream.SetReadDeadline(time.Now().Add(refusalPatience)) // the read fails then, too
	n, _ := c.upstream.Read(first)
	if sshpenalty.IsRefusal(first[:n]) {
		return session.Refuse(session.ReasonUpstreamRefused, fmt.Errorf("%w (%v)", sshpenalty.ErrTurnedAway, err))
	}
	return err
}
