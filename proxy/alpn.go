// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"time"
)

// http2Preface begins the first message of an HTTP/2 client (RFC 9113, section 3.4).
const http2Preface = "PRI "

// prefaceTimeout is how long a client may take to show that it speaks HTTP/2. Such a client does not wait for the server.
const prefaceTimeout = 2 * time.Second

// upstreamProtocols returns the protocols to offer to an upstream with TLS (RFC 7301). It must get the one that the
// client speaks. A program on a local port has negotiated none, so its first bytes tell HTTP/2 from the others.
func (s *startup) upstreamProtocols() ([]string, error) {
	switch {
	case s.service.Upstream.TLS == nil:
		return nil, nil
	case s.negotiated != "" && !s.tunnel:
		return []string{s.negotiated}, nil
	}
	all := slices.DeleteFunc(slices.Clone(s.service.ALPN), isNoProtocol)
	if !slices.Contains(all, alpnHTTP2) {
		return all, nil
	}
	s.setDeadline(time.Now().Add(prefaceTimeout))
	first, err := s.toClient.Peek(len(http2Preface))
	switch {
	case bytes.HasPrefix(first, []byte(http2Preface)):
		return []string{alpnHTTP2}, nil
	case err != nil && err != io.EOF && !errors.Is(err, os.ErrDeadlineExceeded):
		return nil, err
	}
	return slices.DeleteFunc(all, func(name string) bool { return name == alpnHTTP2 }), nil
}

// isNoProtocol reports whether TLS cannot carry a name. Releases accept such a name, and no client can negotiate it.
func isNoProtocol(name string) bool { return name == "" || len(name) > 255 }
