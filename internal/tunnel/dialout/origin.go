// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"net/netip"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Origin tells operators where a connection of a connector comes from. No decision may depend on it. An offer has
// thousands, so the keys are short.
type Origin struct {
	Version string     `json:"v,omitempty"` // as the connector claims it; empty for earlier releases
	Address netip.Addr `json:"ip,omitzero"` // as the member sees it
}

var validVersion = lazy.Regexp(`^[0-9A-Za-z.+~_()-]{1,64}$`)

// Clean returns o without a version that is too long or has odd characters, and with the plain form of its address.
func (o Origin) Clean() Origin {
	if !validVersion().MatchString(o.Version) {
		o.Version = ""
	}
	o.Address = o.Address.Unmap().WithZone("")
	return o
}
