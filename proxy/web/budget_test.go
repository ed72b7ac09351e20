// SPDX-License-Identifier: Apache-2.0

package web

import "testing"

func TestLargeBuffersAreLimitedForEachPerson(t *testing.T) {
	var uploads budgets
	alice := &person{subject: "alice"}
	var release func()
	for range 10 {
		release = uploads.reserveBuffer(alice)
	}

	if uploads.reserveBuffer(alice) != nil || uploads.reserveBuffer(nil) != nil {
		t.Error("an eleventh upload, or a stranger's, gets a large buffer")
	}
	if uploads.reserveBuffer(&person{subject: "bob"}) == nil {
		t.Error("another person gets none")
	}

	release()
	if uploads.reserveBuffer(alice) == nil {
		t.Error("a buffer counts after its release")
	}
}
