// SPDX-License-Identifier: Apache-2.0

package config

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// AddressWait is how long a start waits for the host to get its addresses, as from DHCP or WireGuard. It is below the
// 90 seconds that systemd gives each command of a start.
const AddressWait = time.Minute

const addressPoll = 250 * time.Millisecond

// AwaitAddresses waits until this host has all addresses at which the agent listens, for AddressWait at most or until
// ctx is done. It calls waiting once, before it begins to wait. It returns the addresses that are still missing.
func (c *Config) AwaitAddresses(ctx context.Context, waiting func(missing []netip.Addr)) []netip.Addr {
	var addresses []netip.Addr
	for _, l := range hostListeners(c) {
		if l.addr.IsValid() {
			addresses = append(addresses, l.addr.Addr())
		}
	}

	slices.SortFunc(addresses, netip.Addr.Compare)
	return awaitAddresses(ctx, slices.Compact(addresses), hostHas, waiting)
}

func awaitAddresses(ctx context.Context, addresses []netip.Addr, has func(netip.Addr) bool,
	waiting func([]netip.Addr)) []netip.Addr {
	missing := slices.DeleteFunc(addresses, has)
	if len(missing) == 0 {
		return nil
	}
	waiting(slices.Clone(missing))

	ctx, cancel := context.WithTimeout(ctx, AddressWait)
	defer cancel()
	for len(missing) > 0 && ctx.Err() == nil {
		wait.For(ctx, addressPoll)
		missing = slices.DeleteFunc(missing, has)
	}
	return missing
}

// hostHas asks by a bind, because the host's list also has IPv6 addresses that are not usable yet.
func hostHas(address netip.Addr) bool {
	err := listener{addr: netip.AddrPortFrom(address, 0), udp: true}.try()
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}
