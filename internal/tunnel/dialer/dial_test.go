// SPDX-License-Identifier: Apache-2.0

package dialer

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A lost node costs little time, wherever its address is in the list.
func TestDialSkipsLostNodes(t *testing.T) {
	var opened []net.Conn
	connect := func(ctx context.Context, address string) (*tls.Conn, error) {
		switch address {
		case "refuses":
			return nil, errors.New("refused")
		case "lost":
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, other := net.Pipe()
		opened = append(opened, other)
		return tls.Client(conn, &tls.Config{ServerName: address}), nil
	}
	for _, tc := range []struct {
		addresses string
		takes     time.Duration
		ok        bool
	}{
		{"good", 0, true},
		{"refuses good", 0, true},
		{"lost good", nextAddress, true},
		{"lost refuses lost good", 2 * nextAddress, true},
		{"refuses refuses", 0, false},
		{"refuses lost", Timeout, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), Timeout)
			defer cancel()
			began := time.Now()
			conn, err := FirstOf(ctx, strings.Fields(tc.addresses), connect)
			if took := time.Since(began); (conn != nil) != tc.ok || (err == nil) != tc.ok || took != tc.takes {
				t.Errorf("%q: %v after %v, want %v after %v", tc.addresses, err, took, tc.ok, tc.takes)
			}
		})
	}
}
