// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The start of the command is most of the time of a kill. A regular expression such as \pL{1,300} can double it.
// Use lazy.Regexp or sync.OnceValue.
func TestNoPackageDoesMuchAtTheStart(t *testing.T) {
	t.Parallel()
	const mostOwnBytes = 16 << 10
	const mostLibraryBytes = 512 << 10

	cmd := harness.NewLaptop(t).Command(t, "version")
	cmd.Env = append(cmd.Env, "GODEBUG=inittrace=1")
	trace, err := cmd.CombinedOutput()

	packages := regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllSubmatch(trace, -1)
	if err != nil || len(packages) == 0 {
		t.Fatalf("%v: %s", err, trace)
	}
	if strings.Contains(string(trace), "/ebpf/rlimit ") {
		t.Error("ebpf/rlimit probes the kernel at each start, and only kernels before 5.11 need it")
	}

	for _, p := range packages {
		mostBytes := mostLibraryBytes
		name := string(p[1])
		isGenerated := strings.HasSuffix(name, "/replication/wire")
		if name == "main" || strings.Contains(name, "/curfew/") && !isGenerated {
			mostBytes = mostOwnBytes
		}

		if allocated, _ := strconv.Atoi(string(p[2])); allocated > mostBytes {
			t.Errorf("%s allocates %d bytes at each start", p[1], allocated)
		}
	}
}
