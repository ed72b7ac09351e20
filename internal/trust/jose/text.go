// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// MaxText is the maximum length of what Printable returns, in bytes. It is also a good limit for other short texts.
const MaxText = 256

// IsPrintable reports whether all characters of s can be shown to people. Control characters cannot, and neither can characters that change
// the direction of text.
func IsPrintable(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0
}

// Printable returns s without the characters that cannot be shown to people, cut to MaxText bytes. Do not compare the result with anything.
func Printable(s string) string { return listing.Prefix(display.Printable(s, display.Remove), MaxText) }

// CheckEndpoint returns an error if raw is not an https URL. It also accepts http URLs of this host, because no other host can read these.
func CheckEndpoint(raw string) error {
	u, err := url.Parse(raw)
	shown := Printable(raw)
	switch {
	case err != nil:
		return fmt.Errorf("%q is not a URL", shown)
	case u.Host == "" || u.User != nil || u.Fragment != "":
		return fmt.Errorf("%q must be an absolute URL with no user or fragment", shown)
	case u.Scheme == "https", u.Scheme == "http" && isLoopback(u.Hostname()):
		return nil
	}
	return fmt.Errorf("%q: expected https (http is only allowed for loopback)", shown)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && ip.IsLoopback()
}
