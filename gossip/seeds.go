// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Resolver looks up names. net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

const srvPrefix = "srv:"

// seed is an address at which there may be members.
type seed struct {
	host string // a name or an address
	port uint16 // 0: host is the name of an SRV record
}

// parseSeed reads "host:port" or "srv:_service._proto.name".
func parseSeed(text string) (seed, error) {
	if name, ok := strings.CutPrefix(text, srvPrefix); ok {
		if labels := strings.Split(strings.TrimSuffix(name, "."), "."); len(labels) < 3 || labels[0] == "" || labels[0][0] != '_' || labels[1] == "" || labels[1][0] != '_' {
			return seed{}, fmt.Errorf("seed %q: expected srv:_service._proto.name", text)
		}
		return seed{host: name}, nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return seed{}, fmt.Errorf("seed %q: expected host:port: %w", text, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if host == "" || err != nil || n == 0 {
		return seed{}, fmt.Errorf("seed %q: expected host:port, with a port from 1 to 65535", text)
	}
	return seed{host, uint16(n)}, nil
}

// resolveSeeds returns the current addresses of the seeds as host:port, each once.
func (c *Cluster) resolveSeeds(ctx context.Context) []string {
	found := make([][]string, len(c.seeds))
	var asking sync.WaitGroup
	for i, s := range c.seeds {
		asking.Go(func() {
			addrs, err := s.resolve(ctx, c.cfg.Resolver)
			if err != nil {
				c.cfg.Log.Debug("seed not resolved", "seed", s.host, "error", err)
			}
			found[i] = addrs
		})
	}
	asking.Wait()
	all := slices.Concat(found...)
	slices.Sort(all)
	return slices.Compact(all)
}

// resolve returns the addresses of a seed. With an error, some may be missing.
func (s seed) resolve(ctx context.Context, r Resolver) ([]string, error) {
	if s.port != 0 {
		return resolveHost(ctx, r, s.host, s.port)
	}
	_, records, err := r.LookupSRV(ctx, "", "", s.host)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, rec := range records {
		addrs, lookupErr := resolveHost(ctx, r, strings.TrimSuffix(rec.Target, "."), rec.Port)
		if lookupErr != nil {
			err = lookupErr
		}
		all = append(all, addrs...)
	}
	return all, err
}

func resolveHost(ctx context.Context, r Resolver, host string, port uint16) ([]string, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []string{netip.AddrPortFrom(a.Unmap(), port).String()}, nil
	}
	addrs, err := r.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, a := range addrs {
		all = append(all, netip.AddrPortFrom(a.Unmap(), port).String())
	}
	return all, nil
}
