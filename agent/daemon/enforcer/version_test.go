// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"testing"
)

// The kernel compares only the sizes of the maps, and nothing checks the layout of requests.
func TestHandoverVersionFollowsTheKernelTypes(t *testing.T) {
	// Some builds of version 1 have a zero byte of padding in the place of tag.reset_lost. The layout is the same.
	// Some lack the last kind of request, REQUEST_MOVE_SOCKET. The other kinds have the same numbers.
	// Some have a zero byte of padding in the place of request.listens, and leave tag.listens zero. The layout is the same.
	hashes := map[int]string{1: "78cc4606194c"} // by HandoverVersion
	types, err := os.ReadFile("../../../bpf/types.h")
	if err != nil {
		t.Fatal(err)
	}
	code := regexp.MustCompile(`//.*|\s`).ReplaceAll(types, nil)
	if hash := fmt.Sprintf("%.6x", sha256.Sum256(code)); hash != hashes[HandoverVersion] {
		t.Errorf("bpf/types.h has changed: raise HandoverVersion, and add %s for it here", hash)
	}
}
