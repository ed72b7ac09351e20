// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestForEndsWithTheTimeOrTheContext(t *testing.T) {
	for name, c := range map[string]struct {
		pause, timeout, took time.Duration
		passed               bool
	}{
		"the time passes":     {time.Second, time.Minute, time.Second, true},
		"the context ends":    {time.Minute, time.Second, time.Second, false},
		"the context is done": {time.Minute, 0, 0, false},
		"a negative time":     {-time.Second, time.Minute, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()

			began := time.Now()
			passed := For(ctx, c.pause)
			if took := time.Since(began); passed != c.passed || took != c.took {
				t.Errorf("%s: got %t after %v, want %t after %v", name, passed, took, c.passed, c.took)
			}
		})
	}
}

func TestWakeDoesNotBlockOnAFullChannel(t *testing.T) {
	c := make(chan struct{}, 1)
	Wake(c)
	Wake(c)

	if len(c) != 1 {
		t.Errorf("the channel has %d signals, want 1", len(c))
	}
}
