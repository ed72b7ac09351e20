// SPDX-License-Identifier: Apache-2.0

package throttle

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedMessageIsWrittenOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := slog.New(slog.NewTextHandler(&out, nil))
		var retries Log

		for attempt := range 105 {
			retries.Error(log, "not stored", "attempt", attempt)
		}
		if got := strings.Count(out.String(), "\n"); got != burst {
			t.Errorf("105 failures wrote %d lines, want %d", got, burst)
		}

		out.Reset()
		retries.Warn(log, "not sent")
		if !strings.HasSuffix(out.String(), `level=WARN msg="not sent"`+"\n") {
			t.Errorf("another message wrote %q", &out)
		}

		out.Reset()
		time.Sleep(interval)
		retries.Error(log, "not stored", "attempt", 105)
		retries.Error(log, "not stored", "attempt", 106)
		if !strings.HasSuffix(out.String(), `level=ERROR msg="not stored" suppressed=100 attempt=105`+"\n") {
			t.Errorf("a minute later, the log has %q", &out)
		}
	})
}
