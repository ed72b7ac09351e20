// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestLaptopInheritsOnlyPath(t *testing.T) {
	for _, name := range []string{"HOME", "HTTPS_PROXY", "DISPLAY", "DBUS_SESSION_BUS_ADDRESS", "CURFEW_AGENT"} {
		t.Setenv(name, "of-the-tester")
	}
	laptop := &Laptop{Program: "/opt/curfew", Home: "/home/alice"}
	operator := (&Agent{Program: "/opt/curfew", Dir: "/srv"}).Operator()

	for _, l := range []*Laptop{laptop, operator} {
		got := l.Run(t, l.Exec(t, "env")).Stdout
		if strings.Contains(got, "of-the-tester") || !strings.Contains(got, "PATH=/opt:"+os.Getenv("PATH")+"\n") {
			t.Errorf("the environment is\n%s", got)
		}
	}
}

func TestWatchSeesALineWhileTheCommandWaits(t *testing.T) {
	l := &Laptop{Program: "/opt/curfew"}
	cmd := l.Exec(t, "sh", "-c", `echo '  link' >&2; read -r answer; echo "$answer"; printf last >&2; exit 4`)
	input := kit.Must(cmd.StdinPipe())(t)

	got := l.Watch(t, cmd, func(line string) { fmt.Fprintln(input, "opened", line) })
	if want := (Result{Stdout: "opened link\n", Stderr: "  link\nlast", Code: 4}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
