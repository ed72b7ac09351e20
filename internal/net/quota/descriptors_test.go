// SPDX-License-Identifier: Apache-2.0

//go:build unix

package quota

import "testing"

func TestSizeOfTheReserve(t *testing.T) {
	for _, tt := range []struct{ limit, service, gateway uint64 }{
		{16, 8, 12}, {256, 224, 240}, {20_000, 19_688, 19_844}, {1 << 20, 1<<20 - 8192, 1<<20 - 4096},
	} {
		if s, g := firstReserved(tt.limit, Service), firstReserved(tt.limit, Gateway); s != tt.service || g != tt.gateway {
			t.Errorf("limit %d: services up to %d and the gateway up to %d, want %d and %d", tt.limit, s, g, tt.service,
				tt.gateway)
		}
	}
}
