// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"errors"
	"testing"
)

func TestStopWithoutTheServerIsNotInOrder(t *testing.T) {
	for _, dead := range []bool{false, true} {
		server, end, pairErr := Pair()
		c, err := NewClient(end)
		if err := errors.Join(pairErr, err); err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		if dead {
			server.Close()
		}
		inOrder := false
		c.AfterEnd(func() { inOrder = true })
		ctx, stop := context.WithCancel(t.Context())
		stop()
		if err := c.Run(ctx); err != nil || inOrder == dead {
			t.Errorf("the server is dead: %t; in order: %t; %v", dead, inOrder, err)
		}
	}
}
