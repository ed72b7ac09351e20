// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignsAreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s signs[int]
		for host := range 10 * maxSigns {
			s.add(host)
		}
		if n := len(s.hosts()); n != maxSigns {
			t.Errorf("%d signs, want %d", n, maxSigns)
		}

		time.Sleep(signLife / 2)
		s.add(3)
		time.Sleep(signLife / 2)
		if hosts := s.hosts(); !slices.Equal(hosts, []int{3}) {
			t.Errorf("%v are left, want only the one that has called again", hosts)
		}
	})
}
