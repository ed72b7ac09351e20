// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// relay is a proxy that ends nothing by itself. It returns a function that closes both of its sockets.
func relay(t *testing.T) (serve serveFunc, cut func()) {
	certificate := selfsigned.Certificate(t, "drill")
	sockets := make(chan net.Conn, 2)

	serve = func(tcp *net.TCPConn, upstream netip.AddrPort) error {
		client := tls.Server(tcp, &tls.Config{Certificates: []tls.Certificate{certificate}})
		server, err := net.Dial("tcp", upstream.String())
		if err != nil {
			return err
		}

		sockets <- tcp
		sockets <- server
		go io.Copy(client, server)
		go io.Copy(server, client)
		return nil
	}
	return serve, func() {
		for range cap(sockets) {
			(<-sockets).Close()
		}
	}
}

func TestStreamCountsWhatPassesAfterTheEnd(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), kit.Patience)
	defer cancel()

	clock := hostclock.Clock{}
	serve, cut := relay(t)
	s, err := openStream(ctx, clock, serve)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()

	ended := clock.Boot()
	s.flow(0)
	kit.Eventually(t, "a message after the end", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.arrivals) > len(s.ends)
	})
	cut()
	<-s.over

	late := s.measure(ended, ended)
	if late.BytesAfterEnd == 0 || late.BytesAfterEnd != late.Bytes-2*messageSize || late.LastByte <= 0 ||
		late.Closed < late.LastByte || late.Error != "" {
		t.Errorf("with an early end: %+v", late)
	}

	afterwards := clock.Boot()
	if early := s.measure(afterwards, afterwards); early.BytesAfterEnd != 0 || early.Error != errBroken.Error() {
		t.Errorf("with an end after the stream broke: %+v", early)
	}
}
