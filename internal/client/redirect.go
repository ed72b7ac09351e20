// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// dialled returns the addresses of a connection to a local port, as the program's socket has them. A redirect hides
// the source, so there can be several candidates.
func dialled(tcp *net.TCPConn) (from []netip.AddrPort, to netip.AddrPort) {
	seen := tcp.RemoteAddr().(*net.TCPAddr).AddrPort()
	if to, redirected := originalDestination(tcp); redirected {
		return addresses.OriginalSources(seen, to), to
	}
	return []netip.AddrPort{seen}, tcp.LocalAddr().(*net.TCPAddr).AddrPort()
}

// checkRedirect refuses a connection that a rule of `curfew addresses` has meant for another service. Only root can
// change a rule, so it can outlive the port of its service.
func (a *Agent) checkRedirect(local net.Conn, service string) error {
	tcp, ok := local.(*net.TCPConn)
	if !ok {
		return nil
	}
	to, redirected := originalDestination(tcp)
	if !redirected {
		return nil
	}

	state, err := addresses.Local().State()
	if err != nil {
		return err
	}

	meantAgent, meantService, found := state.Target(uint32(os.Geteuid()), to)
	if !found || (meantAgent == a.Address.String() && meantService == service) {
		return nil
	}
	return &api.Error{Code: api.CodeForbidden,
		Message: fmt.Sprintf("refused a connection for %s at %s: an outdated rule redirected it to this port",
			meantService, meantAgent),
		Hint: fmt.Sprintf("update the rules: curfew addresses --install --agent %s", shell.Quote(meantAgent))}
}
