// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadAddressesAreSkipped(t *testing.T) {
	for _, tc := range []struct {
		addresses string        // each is the time that its handshake takes
		takes     time.Duration // on the clock of synctest
		err       error
	}{
		{"1ms 1ms", time.Millisecond, nil},
		{"refuses 0s", 0, nil},
		{"1h 0s 0s", attemptDelay, nil},
		{"1h refuses 1h 0s", 2 * attemptDelay, nil},
		{"400ms 400ms", 400 * time.Millisecond, nil},
		{"1s refuses", time.Second, nil},
		{"refuses refuses", 0, syscall.ECONNREFUSED},
		{"1h 1h", time.Minute, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			var completed atomic.Int32
			dial := func(ctx context.Context, address string) (*net.TCPConn, error) {
				takes, err := time.ParseDuration(address)
				if err != nil {
					return nil, syscall.ECONNREFUSED
				}
				select {
				case <-time.After(takes):
					completed.Add(1)
					return new(net.TCPConn), nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			conn, err := dialStaggered(ctx, strings.Fields(tc.addresses), dial)
			if took := time.Since(began); !errors.Is(err, tc.err) || (conn == nil) == (err == nil) || took != tc.takes {
				t.Errorf("%s: %v after %v, want %v after %v", tc.addresses, err, took, tc.err, tc.takes)
			}
			if n := completed.Load(); n > 1 {
				t.Errorf("%s: the upstream got %d connections", tc.addresses, n)
			}
		})
	}
}

func TestAddressFamiliesTakeTurns(t *testing.T) {
	var ips []net.IPAddr
	for ip := range strings.FieldsSeq("::1 ::2 ::1 ::3 127.0.0.1") {
		ips = append(ips, net.IPAddr{IP: net.ParseIP(ip)})
	}
	if got := strings.Join(attemptOrder(ips, "1"), " "); got != "[::1]:1 127.0.0.1:1 [::2]:1 [::3]:1" {
		t.Error(got)
	}
}
