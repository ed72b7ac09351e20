// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/released"
)

// The flags that all suites share.
var (
	programFlag  = flag.String("program", "", "test another curfew: its absolute path, or a commit")
	seedFlag     = flag.Uint64("seed", 1, "of an oracle's first episode; each further one has the next; 0: a random one")
	durationFlag = flag.Duration("duration", 0, "how long an oracle begins new episodes; 0: its usual short run")
	lineFlag     = flag.Duration("line", 0, "put a slow, lossy line with this round trip between all hosts")
)

// Program returns the path of the curfew under test: that of the flag -program, or else Binary.
func Program(t testing.TB) string {
	t.Helper()

	switch {
	case TestsThisTree():
		return Binary(t)
	case filepath.IsAbs(*programFlag):
		return *programFlag
	}

	// Source would skip the test, and go test would then print "ok".
	if _, err := released.Tool(kit.Source(t, "."), "git", "cat-file", "-e", *programFlag+"^{commit}"); err != nil {
		t.Fatalf("-program %s: name an absolute path, or a commit of this checkout: %v", *programFlag, err)
	}
	return filepath.Join(released.Source(t, *programFlag), "curfew")
}

// TestsThisTree reports whether Program is built from this tree. Another one can lack features.
func TestsThisTree() bool { return *programFlag == "" }

// Seed returns the value of the flag -seed. It prints a seed that it has drawn itself.
var Seed = sync.OnceValue(func() uint64 {
	if *seedFlag != 0 {
		return *seedFlag
	}

	seed := 1 + uint64(rand.Uint32())
	fmt.Println("repeat this run with -seed", seed)
	return seed
})

// Duration returns the value of the flag -duration, or 0.
func Duration() time.Duration { return *durationFlag }

// RoundTrip returns the value of the flag -line, or 0. See LongLine.
func RoundTrip() time.Duration { return *lineFlag }
