// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/endtext"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// maxNotice is the maximum length of the message and of the hint of a notice, in bytes.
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
	return wire.Notice{Message: oneLine("curfew: " + message), Hint: oneLine(hint)}
}

// oneLine makes a text safe for every protocol: it replaces control characters, and cuts the text at maxNotice bytes.
func oneLine(text string) string {
	text = strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(text, "?"))
	if len(text) <= maxNotice {
		return text
	}
	return strings.ToValidUTF8(text[:maxNotice-3], "") + "..."
}
