// SPDX-License-Identifier: Apache-2.0

package servicename

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// This file reads the entries of a service's known_as. The agent, the client and the installer that runs as root
// all check them here, because they end up in hosts files and firewall rules. It looks up no names.

// MaxKnownAs limits the entries of one service.
const MaxKnownAs = 16

const maxName = 253

// KnownAs is a host and port at which programs look for a service.
type KnownAs struct {
	Host string // a name in lower case, or an IPv4 address
	Port uint16
}

// String returns host:port.
func (a KnownAs) String() string { return a.Host + ":" + strconv.Itoa(int(a.Port)) }

// IP returns the host if it is not a name.
func (a KnownAs) IP() (ip netip.Addr, ok bool) {
	ip, err := netip.ParseAddr(a.Host)
	return ip, err == nil
}

var (
	hostName = lazy.Regexp(`^([A-Za-z0-9_][A-Za-z0-9_-]{0,62}\.)*[A-Za-z0-9_][A-Za-z0-9_-]{0,62}$`)
	// Resolvers take names such as 127.1 and 0x7f000001 for addresses.
	endsInNumber = lazy.Regexp(`(^|\.)([0-9]+|0x[0-9a-f]*)$`)
	localName    = lazy.Regexp(`(^|\.)localhost$|^localhost[46]?(\.localdomain[46]?)?$|^ip6-(localhost|loopback)$`)
)

// ParseKnownAs reads host:port. Its errors do not repeat the text.
func ParseKnownAs(text string) (KnownAs, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return KnownAs{}, errors.New("expected a single host and port")
	}

	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return KnownAs{}, errors.New("the port must be a single number from 1 to 65535")
	}

	if err := checkHost(host); err != nil {
		return KnownAs{}, err
	}
	return KnownAs{Host: strings.ToLower(host), Port: uint16(number)}, nil
}

func checkHost(host string) error {
	if ip, err := netip.ParseAddr(host); err == nil {
		return CheckIP(ip)
	}

	lower := strings.ToLower(host)
	switch {
	case strings.ContainsAny(host, "*/"):
		return errors.New("wildcards and ranges are not allowed")
	case len(host) > maxName || !hostName().MatchString(host):
		return errors.New("a name can only contain letters, digits, hyphens, and underscores, separated by dots")
	case endsInNumber().MatchString(lower):
		return errors.New("the host is neither a name nor a complete IPv4 address")
	case localName().MatchString(lower):
		return errors.New("the name refers to the user's own computer")
	}
	return nil
}

var (
	thisNetwork = netip.MustParsePrefix("0.0.0.0/8")
	reserved    = netip.MustParsePrefix("240.0.0.0/4")
)

// CheckIP returns an error unless connections to an address may be redirected.
func CheckIP(ip netip.Addr) error {
	switch {
	case ip.IsLoopback() || ip.IsUnspecified():
		return fmt.Errorf("%s refers to the user's own computer", ip.WithZone(""))
	case !ip.Is4():
		return errors.New("IPv6 addresses cannot be redirected")
	case !ip.IsGlobalUnicast() || thisNetwork.Contains(ip) || reserved.Contains(ip):
		return fmt.Errorf("%s is a link-local, multicast, or reserved address", ip)
	}
	return nil
}
