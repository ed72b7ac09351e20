// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func logText(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) }

func health(log *slog.Logger) error { return log.Handler().(interface{ Health() error }).Health() }

// Logging goes on while the reader stalls. Afterwards, each line is in the log or in the count of dropped lines.
func TestStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 2 * maxWaiting >> 10
		r, w := io.Pipe()
		read := make(chan string, 1)
		_ = withLogBuffer(w, logText, func(log *slog.Logger) error { // returns the error of the function
			log = log.With("process", "test")
			for range lines {
				log.Info("line", "text", strings.Repeat("x", 1<<10))
			}
			if health(log) == nil {
				t.Error("no problem is reported")
			}
			go func() {
				all, _ := io.ReadAll(r) // a pipe that is closed has no error
				read <- string(all)
			}()
			time.Sleep(flushInterval)
			synctest.Wait()
			if err := health(log); err != nil {
				t.Errorf("with the reader back: %v", err)
			}
			return nil
		})
		w.Close()
		all := <-read
		kept := strings.Count(all, "msg=line")
		if want := fmt.Sprintf(`msg="log lines dropped" count=%d `, lines-kept); kept == 0 || !strings.Contains(all, want) {
			t.Errorf("%d lines were kept, and the log lacks %s", kept, want)
		}
	})
}

func TestStalledReaderDoesNotHoldUpTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		if err := withLogBuffer(w, logText, func(log *slog.Logger) error { log.Info("line"); return io.EOF }); err != io.EOF {
			t.Errorf("got %v, want the error of the function", err)
		}
	})
}

type writes []string

func (w *writes) Write(p []byte) (int, error) {
	*w = append(*w, string(p))
	return len(p), nil
}

func TestLinesShareWritesThatAPipeKeepsWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 1000
		var out writes
		_ = withLogBuffer(&out, logText, func(log *slog.Logger) error {
			for i := range lines {
				log.Info("line", "n", i)
				time.Sleep(100 * time.Microsecond)
			}
			return nil
		})
		for _, w := range out {
			if len(w) > maxWrite || !strings.HasSuffix(w, "\n") {
				t.Fatalf("a write of %d bytes: %q", len(w), w)
			}
		}
		all := strings.Split(strings.Join(out, ""), "\n")
		if len(out) > lines/20 || len(all) != lines+1 || !strings.HasSuffix(all[lines-1], fmt.Sprint("n=", lines-1)) {
			t.Errorf("%d writes for %d of %d lines", len(out), len(all)-1, lines)
		}
	})
}
