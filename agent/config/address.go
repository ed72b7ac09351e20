// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

const labelHint = "use up to 63 lowercase letters, digits, and hyphens, starting and ending with a letter or digit"

// isLabel reports whether s is a DNS label in lower case.
func isLabel(s string) bool {
	if s == "" || len(s) > 63 || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if !(c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-') {
			return false
		}
	}
	return true
}

// isHostName reports whether s is a DNS name or an IP address.
func isHostName(s string) bool {
	if _, err := netip.ParseAddr(s); err == nil {
		return true
	}
	if len(s) > 253 {
		return false
	}
	for label := range strings.SplitSeq(strings.ToLower(strings.TrimSuffix(s, ".")), ".") {
		if !isLabel(strings.ReplaceAll(label, "_", "-")) {
			return false
		}
	}
	return true
}

// checkHostPort checks the host:port of another host. Its port is usually usualPort.
func (d *document) checkHostPort(key, address, usualPort string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		hint := "for example, 10.0.0.5:" + usualPort
		if isHostName(address) {
			hint = fmt.Sprintf("the port is missing; did you mean %q?", net.JoinHostPort(address, usualPort))
		}
		d.wrong(key, fmt.Sprintf("expected host:port, got %q", address), hint)
		return
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		d.wrong(key, fmt.Sprintf("%q is not a valid port", port), "use a number from 1 to 65535")
	}
	if !isHostName(host) {
		d.wrong(key, fmt.Sprintf("%q is not a valid host", host), "use a name or an IP address")
	}
}

// checkURL checks the gateway's URL: an https origin.
func (d *document) checkURL(key, text string) {
	if text == "" {
		return
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		d.wrong(key, fmt.Sprintf("%q is not a valid URL", text), "for example, https://curfew.example.com:8443")
	case u.Scheme != "https" || !isHostName(u.Hostname()):
		d.wrong(key, fmt.Sprintf("expected an https URL, got %q", text), "for example, https://curfew.example.com:8443")
	case u.Path != "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		d.wrong(key, "the URL can't have anything after the host and port", "https://"+u.Host)
	}
}

// checkIssuer checks a provider's issuer: https, or http on this host (for trying things out).
func (d *document) checkIssuer(key, text string) {
	if u, err := url.Parse(text); err == nil && u.RawQuery != "" {
		d.wrong(key, fmt.Sprintf("%q is not a valid issuer", text), issuerHint)
		return
	}
	d.checkSource(key, text, "a valid issuer", issuerHint)
}

const issuerHint = "use an https URL with no query, exactly as it appears in the provider's discovery document"

// checkSource checks the URL of something that decides who may sign in. What names it in the message.
func (d *document) checkSource(key, text, what, hint string) {
	if text == "" {
		return
	}
	u, err := url.Parse(text)
	if err != nil || !isHostName(u.Hostname()) || u.Fragment != "" || u.User != nil {
		d.wrong(key, fmt.Sprintf("%q is not %s", text, what), hint)
		return
	}
	local := strings.EqualFold(u.Hostname(), "localhost")
	if a, err := netip.ParseAddr(u.Hostname()); err == nil {
		local = a.IsLoopback()
	}
	if u.Scheme != "https" && !(u.Scheme == "http" && local) {
		d.wrong(key, fmt.Sprintf("%q is not encrypted, so others on the network could read and modify "+
			"the response", text), "use https")
	}
}

// listener is a configured address to listen on.
type listener struct {
	key, owner string
	addr       netip.AddrPort
	udp        bool
}

func listeners(c *Config) []listener {
	var all []listener
	add := func(key, owner string, addrs []netip.AddrPort) {
		for i, a := range addrs {
			all = append(all, listener{key: fmt.Sprintf("%s[%d]", key, i), owner: owner, addr: a})
		}
	}
	add("listen", "the main port", c.Listen)
	for i, s := range c.Services {
		key, owner := fmt.Sprintf("services[%d]", i), fmt.Sprintf("service %q", s.Name)
		add(key+".listen", owner, s.Listen)
		add(key+".plain_listen", owner, s.PlainListen)
	}
	if c.Metrics.IsValid() {
		all = append(all, listener{key: "metrics", owner: "metrics", addr: c.Metrics})
	}
	return all
}

// checkListeners reports addresses that are configured twice.
func (d *document) checkListeners(c *Config) {
	taken := listenerSet{}
	for _, l := range listeners(c) {
		if !l.addr.IsValid() || l.addr.Port() == 0 { // reported already, or chosen by the kernel
			continue
		}
		if other, found := taken.overlapping(l.addr); found {
			d.wrong(l.key, fmt.Sprintf("%s listens on %s, and so does %s", l.owner, l.addr, other.owner),
				d.takenHint(l, other))
		}
		taken.add(l)
	}
}

// listenerSet finds overlapping listeners in constant time, also if thousands share a port. It has the first listener
// on each address, and the first one on each port with each version of IP.
type listenerSet map[listenerSlot]listener

type listenerSlot struct {
	port uint16
	addr netip.Addr // the zero value: any address of the version in is4
	is4  bool
}

func (s listenerSet) add(l listener) {
	port, addr := l.addr.Port(), l.addr.Addr().Unmap()
	for _, slot := range []listenerSlot{{port: port, addr: addr}, {port: port, is4: addr.Is4()}} {
		if _, taken := s[slot]; !taken {
			s[slot] = l
		}
	}
}

func (s listenerSet) overlapping(a netip.AddrPort) (listener, bool) {
	addr := a.Addr().Unmap()
	for _, slot := range []listenerSlot{
		{addr: addr}, {addr: netip.IPv4Unspecified()}, {addr: netip.IPv6Unspecified()}, {is4: true}, {is4: false},
	} {
		slot.port = a.Port()
		if l, found := s[slot]; found && overlap(addr, l.addr.Addr().Unmap()) {
			return l, true
		}
	}
	return listener{}, false
}

func (d *document) takenHint(l, other listener) string {
	if l.addr.Addr() != other.addr.Addr() {
		return fmt.Sprintf("it overlaps with %s; choose another port", other.addr)
	}
	if line, _ := d.whereValue(other.key); line > 0 {
		return fmt.Sprintf("choose another port; the first one is on line %d", line)
	}
	return "choose another port"
}

// overlap reports whether listening on both addresses at the same port is impossible. The
// IPv6 wildcard takes IPv4 too.
func overlap(a, b netip.Addr) bool {
	wild := func(w, x netip.Addr) bool { return w.IsUnspecified() && (w.Is6() || x.Is4()) }
	return a == b || wild(a, b) || wild(b, a)
}
