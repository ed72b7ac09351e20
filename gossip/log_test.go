// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"log"
	"log/slog"
	"strings"
	"testing"
)

func TestLogLevels(t *testing.T) {
	var out strings.Builder
	handler := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})
	log := log.New(&logWriter{log: slog.New(handler)}, "", 0)
	for line, want := range map[string]string{"[ERR] memberlist: x": "level=WARN", "[WARN] memberlist: x": "level=DEBUG"} {
		out.Reset()
		log.Print(line)
		if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%q became %q", line, got)
		}
	}
}
