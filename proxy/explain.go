// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// maxNotice is the maximum length of a notice without its hint, in bytes. It can quote a long text of an operator.
const maxNotice = 160

// explain returns the notice for a refusal, or for the end of a connection.
func explain(r Refused) wire.Notice {
	n := describe(r)
	n.Kind = noticeKinds[r.Reason]
	return n
}

var noticeKinds = map[session.Reason]wire.Kind{
	session.ReasonNoCertificate:   wire.NoCertificate,
	session.ReasonTooMany:         wire.TooMany,
	session.ReasonUpstreamRefused: wire.Unreachable,
	session.ReasonUpstreamTimeout: wire.Unreachable,
	session.ReasonConnectorAway:   wire.Unreachable,
	session.ReasonUpstreamTLS:     wire.Unreachable,
}

func describe(r Refused) wire.Notice {
	if n, ok := describeAccount(r); ok {
		return n
	}

	text := endtext.Of(r.Service, r.Reason, r.Err)
	return newNotice(text.Message, text.Hint)
}

// alertFor returns the TLS alert for a refusal, or for the end of a connection.
func alertFor(reason session.Reason, err error) uint8 {
	return uint8(endtext.Of("", reason, err).Alert)
}

func newNotice(message, hint string) wire.Notice {
	message, hint = listing.FitLine(listing.Shorten("curfew: "+message, maxNotice), hint)
	return wire.Notice{Message: message, Hint: hint}
}
