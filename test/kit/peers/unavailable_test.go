// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// outcome records how a test would have ended.
type outcome struct {
	testing.TB
	text string
}

func (o *outcome) Skip(args ...any) { o.text += "skip: " + fmt.Sprint(args...) }

func (o *outcome) Fatalf(format string, args ...any) {
	o.text += "fail: " + fmt.Sprintf(format, args...)
}

func TestMissingProgramFailsOnlyInCI(t *testing.T) {
	kit.SkipIfShort(t, "tests what -short turns off")
	kit.Uncached(t)
	for ci, want := range map[string]string{"": "skip", "false": "skip", "true": "fail", "1": "fail"} {
		t.Setenv("CI", ci)
		got := &outcome{TB: t}
		Need(got, "sh", "no-such-program")
		if !strings.HasPrefix(got.text, want+": no-such-program is missing") {
			t.Errorf("CI=%s: %q, want %s", ci, got.text, want)
		}
	}
}
