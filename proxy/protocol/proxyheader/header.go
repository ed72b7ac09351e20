// SPDX-License-Identifier: Apache-2.0

// Package proxyheader reads and writes the header that a proxy uses to identify its client: the PROXY protocol,
// versions 1 and 2. It never reads past the header, and it doesn't decide whose headers to trust.
package proxyheader

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/pires/go-proxyproto"
)

// MaxSize is the length of the longest header, in bytes.
const MaxSize = 4096

const (
	signatureV1 = "PROXY "
	signatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
	maxSizeV1   = 107
	fixedSizeV2 = 16 // ends with the length of the rest
)

var (
	// ErrNone means that a stream begins with something else.
	ErrNone = errors.New("no PROXY header")
	// ErrInvalid is wrapped by the errors about a header's content.
	ErrInvalid = errors.New("invalid PROXY header")
	// ErrUntrusted is for callers that refuse a header because of its sender.
	ErrUntrusted = errors.New("received a PROXY header from an address that isn't in trusted_proxies: " +
		"if it's your load balancer, add it to that list")

	errIncomplete = errors.New("the header is incomplete")
)

// Header has the addresses of the client's connection to the balancer. Both are invalid if the header names no TCP
// client, as with LOCAL and UNKNOWN. Extensions (TLVs) are skipped.
type Header struct {
	Source, Destination netip.AddrPort
}

// MaxTLV is the length at which Write cuts an extension, because upstreams may read the header with one read.
const MaxTLV = 1024

// TLV is an extension of a header.
type TLV struct {
	Type  byte
	Value string
}

// Write writes the header in version 2, with one call. If only one address is IPv4, both are sent as IPv6.
func (h Header) Write(w io.Writer, extensions ...TLV) error {
	var tlvs []proxyproto.TLV
	for _, e := range extensions {
		value := e.Value[:min(len(e.Value), MaxTLV)]
		tlvs = append(tlvs, proxyproto.TLV{Type: proxyproto.PP2Type(e.Type), Value: []byte(value)})
	}
	header := proxyproto.HeaderProxyFromAddrs(2, net.TCPAddrFromAddrPort(h.Source), net.TCPAddrFromAddrPort(h.Destination))
	if err := header.SetTLVs(tlvs); err != nil {
		return err
	}
	_, err := header.WriteTo(w)
	return err
}

// Begins reports whether b begins with the signature of a header.
func Begins(b []byte) bool { return hasPrefix(b, signatureV1) || hasPrefix(b, signatureV2) }

func hasPrefix(b []byte, s string) bool { return len(b) >= len(s) && string(b[:len(s)]) == s }

// mayBegin reports whether b begins with s, or can do so when more has arrived.
func mayBegin(b []byte, s string) bool { return hasPrefix(b, s[:min(len(b), len(s))]) }

// sizeOf returns the length of the header at the start of b, or errIncomplete if b has only a part of it.
func sizeOf(b []byte) (int, error) {
	switch {
	case mayBegin(b, signatureV1):
		if end := bytes.IndexByte(b[:min(len(b), maxSizeV1)], '\n'); end >= 0 {
			return end + 1, nil
		}
		if len(b) >= maxSizeV1 {
			return 0, fmt.Errorf("%w: the line is longer than %d bytes", ErrInvalid, maxSizeV1)
		}
	case !mayBegin(b, signatureV2):
		return 0, ErrNone
	case len(b) >= fixedSizeV2:
		size := fixedSizeV2 + int(binary.BigEndian.Uint16(b[fixedSizeV2-2:]))
		if size > MaxSize {
			return 0, fmt.Errorf("%w: it's %d bytes, and the limit is %d: configure the load balancer to send fewer TLVs",
				ErrInvalid, size, MaxSize)
		}
		if len(b) >= size {
			return size, nil
		}
	}
	return 0, errIncomplete
}

// parse returns the header at the start of b, and its length.
func parse(b []byte) (h Header, size int, err error) {
	if size, err = sizeOf(b); err != nil {
		return h, 0, err
	}
	parsed, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(b[:size]), size))
	if err != nil {
		return h, 0, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	source, destination, tcp := parsed.TCPAddrs()
	if !tcp || !parsed.Command.IsProxy() || source.IP.IsUnspecified() {
		return h, size, nil
	}
	return Header{unmap(source.AddrPort()), unmap(destination.AddrPort())}, size, nil
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
