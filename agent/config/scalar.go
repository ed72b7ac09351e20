// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"crypto/tls"
	"encoding"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
)

// TLSVersion is a protocol version of TLS, as crypto/tls numbers them. In a file: "1.2" or "1.3".
type TLSVersion uint16

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *TLSVersion) UnmarshalText(b []byte) error {
	switch string(b) {
	case "1.2":
		*v = tls.VersionTLS12
	case "1.3":
		*v = tls.VersionTLS13
	default:
		return errors.New("unknown TLS version")
	}
	return nil
}

// MarshalText is the inverse of UnmarshalText.
func (v TLSVersion) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

func (v TLSVersion) String() string {
	return strings.TrimPrefix(tls.VersionName(uint16(v)), "TLS ")
}

// wants describes the values of each type.
var wants = map[reflect.Type]string{
	reflect.TypeFor[netip.AddrPort](): "an IP address and a port",
	reflect.TypeFor[netip.Prefix]():   "an IP address or a network",
	reflect.TypeFor[TLSVersion]():     `"1.3" or "1.2"`,
	durationType:                      "a duration such as 30s, 15m, or 12h",
	reflect.TypeFor[string]():         "text",
	reflect.TypeFor[bool]():           "true or false",
	reflect.TypeFor[int]():            "a whole number",
}

func (d *document) decodeScalar(key string, n ast.Node, v reflect.Value) {
	text, ok := scalarText(n)
	if !ok {
		d.wrong(key, fmt.Sprintf("expected %s, got %s", wants[v.Type()], describe(n)), collectionHint(key, n))
		return
	}
	var hint string
	switch p := v.Addr().Interface().(type) {
	case *time.Duration:
		hint, ok = decodeDuration(text, p)
	case *netip.AddrPort:
		if ok = p.UnmarshalText([]byte(withAddress(text))) == nil; !ok {
			hint = addressHint(withAddress(text))
		}
	case *netip.Prefix:
		hint, ok = decodeNetwork(text, p)
	case encoding.TextUnmarshaler:
		ok = p.UnmarshalText([]byte(text)) == nil
	case *string:
		if *p = text; n.Type() == ast.BoolType && strings.HasSuffix(key, ".allow") {
			*p = strings.ToLower(text) // CEL does not know True
		}
	case *bool:
		*p, ok = truthValues[strings.ToLower(text)]
	case *int:
		var err error
		*p, err = strconv.Atoi(text)
		ok = err == nil
	}
	if !ok {
		d.wrong(key, fmt.Sprintf("expected %s, got %q", wants[v.Type()], text), hint)
	}
}

var truthValues = map[string]bool{"true": true, "yes": true, "on": true, "false": false, "no": false, "off": false}

// synonyms has other names of the values in oneof tags. Protocols have theirs in package protocols.
var synonyms = map[string]string{"oidc": ProviderOpenID}

// Choices returns the values that a field's oneof tag allows, or nil if it has no such tag. The tag separates them
// with "|", or is "@protocols" for the names of all protocols.
func Choices(tag reflect.StructTag) []string {
	switch list := tag.Get("oneof"); list {
	case "":
		return nil
	case "@protocols":
		return protocols.Names()
	default:
		return strings.Split(list, "|")
	}
}

// respell replaces capitals and synonyms in a string, or in a list of them, if that gives one of the choices.
func respell(v reflect.Value, choices []string) {
	if v = reflect.Indirect(v); v.Kind() == reflect.Slice {
		for i := range v.Len() {
			respell(v.Index(i), choices)
		}
		return
	}
	lower := strings.ToLower(v.String())
	if name := cmp.Or(synonyms[lower], protocols.WithAlias(lower).Name, lower); slices.Contains(choices, name) {
		v.SetString(name)
	}
}

// scalarText returns the text of a value without quotes. It returns false if the value is not a scalar.
func scalarText(n ast.Node) (string, bool) {
	if l, ok := n.(*ast.LiteralNode); ok {
		return l.Value.Value, true
	}
	if s, ok := n.(*ast.StringNode); ok {
		return s.Value, true
	}
	return n.GetToken().Value, isScalarNode(n)
}

func decodeDuration(text string, into *time.Duration) (hint string, ok bool) {
	v, err := ParseDuration(text)
	if err != nil {
		return err.Error(), false
	}
	if *into = v; v < 0 {
		return "it cannot be negative", false
	}
	return "", true
}

// withAddress writes :PORT and localhost:PORT with an IP address.
func withAddress(text string) string {
	switch host, port, found := strings.Cut(text, ":"); {
	case !found || strings.Contains(port, ":"):
	case host == "":
		return "0.0.0.0:" + port
	case strings.EqualFold(host, "localhost"):
		return "127.0.0.1:" + port
	}
	return text
}

// addressHint returns a hint for an invalid address.
func addressHint(text string) string {
	const choice = "use localhost:%[1]s for this host only, or 0.0.0.0:%[1]s for all networks"
	if _, err := strconv.ParseUint(text, 10, 16); err == nil {
		return fmt.Sprintf(choice, text)
	}
	if strings.EqualFold(text, "localhost") {
		return `the port is missing; did you mean "localhost:8443"?`
	}
	if a, err := netip.ParseAddr(text); err == nil {
		return fmt.Sprintf("the port is missing; did you mean %q?", netip.AddrPortFrom(a, 8443))
	}
	if i := strings.LastIndexByte(text, ':'); i > 0 {
		if n, err := strconv.Atoi(text[i+1:]); err == nil && (n < 0 || n > 65535) {
			return "the highest port is 65535"
		}
		if _, err := netip.ParseAddr(text[:i]); err != nil {
			return "it must be one of this host's addresses, not a name; or " + fmt.Sprintf(choice, text[i+1:])
		}
	}
	return "for example, 0.0.0.0:8443"
}
