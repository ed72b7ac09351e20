// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// openTerminal returns the two ends of a new pty: that of the keyboard and the screen, and that of the programs.
func openTerminal(t testing.TB) (outer, inner *os.File) {
	t.Helper()
	outer, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		kit.Unavailable(t, err)
	}
	t.Cleanup(func() { outer.Close() })

	must(t, unix.IoctlSetPointerInt(int(outer.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(outer.Fd()), unix.TIOCGPTN)
	must(t, err)

	inner, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { inner.Close() })
	return outer, inner
}

// pass writes a line to one end of a terminal, and reads it at the other.
func pass(t *testing.T, from io.Writer, to io.Reader) {
	t.Helper()
	_, err := io.WriteString(from, "x\n")
	must(t, err)
	_, err = to.Read(make([]byte, 64))
	must(t, err)
}

func TestOnlyInputAtOwnTerminalCounts(t *testing.T) {
	kit.SkipIfShort(t, "the kernel moves the times of a terminal every 8 seconds")
	outer, inner := openTerminal(t)
	terminals := []string{inner.Name()}
	modified := func() time.Time {
		info, err := inner.Stat()
		must(t, err)
		return info.ModTime()
	}

	created := modified()
	kit.Eventually(t, "the kernel notes the output", func() bool {
		pass(t, inner, outer)
		return modified().After(created)
	})
	if age, ok := sinceLastRead(terminals, os.Getuid(), time.Now()); ok {
		t.Fatalf("creation or output counts as input %v ago", age)
	}

	before := time.Now()
	pass(t, outer, inner)
	const rounding = 2 * time.Second // the kernel notes whole seconds, by a coarse clock
	if age, ok := sinceLastRead(terminals, os.Getuid(), time.Now()); !ok || age > time.Since(before)+rounding {
		t.Errorf("after input: got %v, %v", age, ok)
	}
	if age, ok := AtTerminals(); !ok || age > time.Since(before)+rounding {
		t.Errorf("among all terminals: got %v, %v", age, ok)
	}
	if _, ok := sinceLastRead(terminals, os.Getuid()+1, time.Now()); ok {
		t.Error("the input counts for another user")
	}
}

func TestNewestTerminalCounts(t *testing.T) {
	now := time.Now().Add(24 * time.Hour) // all input must follow the creation
	for _, tc := range []struct {
		name string
		ages []time.Duration
		want time.Duration
	}{
		{"past", []time.Duration{time.Hour, time.Minute, 2 * time.Hour}, time.Minute},
		{"near future", []time.Duration{time.Hour, -time.Second}, 0},
		{"the clock was set back", []time.Duration{time.Hour, -time.Hour}, time.Hour},
	} {
		terminals := []string{"/dev/pts/closed"}
		for _, age := range tc.ages {
			_, inner := openTerminal(t)
			must(t, os.Chtimes(inner.Name(), now.Add(-age), time.Time{}))
			terminals = append(terminals, inner.Name())
		}

		if got, ok := sinceLastRead(terminals, os.Getuid(), now); !ok || got != tc.want {
			t.Errorf("%s: got %v, %v, want %v", tc.name, got, ok, tc.want)
		}
	}
}

func BenchmarkAtTerminals(b *testing.B) {
	for range 20 {
		openTerminal(b)
	}
	measure(b, func() { AtTerminals() })
}
