// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
)

// sshdTimeout limits the time for reading the settings of one sshd.
const sshdTimeout = 5 * time.Second

// examinePenalties completes the agent's checks of sshd. The agent sees only the version. Root can also read the
// settings of a server on this host.
func examinePenalties(ctx context.Context, list []agent.Finding, services []api.ServiceInfo) {
	for _, s := range services {
		isOpen := func(f agent.Finding) bool {
			return f.Untested && f.Name == sshpenalty.CheckName+servicename.Plain(s.Name)
		}
		if i := slices.IndexFunc(list, isOpen); i >= 0 && !s.Remote && s.Connector == "" {
			list[i] = examineLocalSSHD(ctx, list[i], s.Upstream)
		}
	}
}

// examineLocalSSHD returns the agent's finding if the upstream is on another host.
func examineLocalSSHD(ctx context.Context, f agent.Finding, upstream string) agent.Finding {
	ctx, cancel := context.WithTimeout(ctx, sshdTimeout)
	defer cancel()

	route, err := new(net.Dialer).DialContext(ctx, "udp", upstream) // this sends nothing
	if err != nil {
		return f
	}
	defer route.Close()
	from := route.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
	to := route.RemoteAddr().(*net.UDPAddr).AddrPort()
	if !to.Addr().IsLoopback() && to.Addr() != from {
		return f
	}

	spared, err := sshdSpares(ctx, to, from)
	switch {
	case err != nil:
		f.Detail += ": " + err.Error()
		return f
	case spared:
		return agent.Finding{Name: f.Name, OK: true,
			Detail: fmt.Sprintf("sshd's settings exempt %v, provided that sshd has loaded them", from)}
	}

	list := sshpenalty.List(netip.PrefixFrom(from, from.BitLen()))
	return agent.Finding{Name: f.Name,
		Detail: fmt.Sprintf("one user's failed logins can lock everyone out, because all logins come from %v", from),
		Hint:   "add " + list + " to sshd's PerSourcePenaltyExemptList and restart sshd; see " + sshpenalty.Guide}
}

// penaltySteps returns what setup says about the servers of SSH services, or "".
func (s *setup) penaltySteps() string {
	var steps []string
	for _, f := range s.services() {
		if f.protocol != config.ProtocolSSH {
			continue
		}

		script := sshpenalty.Script(sshpenalty.Loopback)
		if !servicename.IsLoopback(f.upstream) {
			script = "# Replace NODES with a comma-separated list of the nodes' addresses as sshd sees them.\n" +
				sshpenalty.Script("NODES")
		}
		var step strings.Builder
		step.WriteString("\n" + sshpenalty.Instruction + " Then restart sshd.\n")
		for line := range strings.Lines(script) {
			step.WriteString("  " + line)
		}
		steps = append(steps, step.String())
	}

	slices.Sort(steps)
	return strings.Join(slices.Compact(steps), "")
}
