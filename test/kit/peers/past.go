// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Namesake is an older user of each Trusting server. A person knows its password, and tests have an account of that name.
var Namesake = Account{"reader", "Older-secret-1"}

// otherAuthority has the files of an authority that a server trusted before, and of its certificate for the user "app".
type otherAuthority struct{ ca, cert, key string }

// otherAuthority writes a file with a space in its name, and without a last line break.
func (d serverDir) otherAuthority(t testing.TB) otherAuthority {
	t.Helper()
	a := selfsigned.NewAuthority(t)
	a.Issue(t, "app")

	ca := kit.Must(os.ReadFile(a.File("ca.pem")))(t)
	file := d.write(t, "other authority.pem", strings.TrimSpace(string(ca)))
	return otherAuthority{file, a.File("app.pem"), a.File("app.key")}
}

// keepAuthorities runs the printed shell command that copies the server's authorities. In it, the name client stands for
// a command with the options that an administrator would add.
func (d serverDir) keepAuthorities(t testing.TB, parts Parts, client, command string) {
	t.Helper()
	define := fmt.Sprintf("%s() { command %s \"$@\"; }\n", client, command)
	d.run(t, "bash", "-c", define+parts.get(t, "other-authorities"))
}

// application is a client program that has its own login, and reads statements from its standard input.
type application struct {
	command  []string
	identify string // prints a number that stays the same as long as the connection does
}

// whileInUse makes a change to a server with connected applications. They must stay, and must be able to connect again.
func whileInUse(t testing.TB, applications []application, change func()) {
	t.Helper()
	var connections []*appConnection
	for _, a := range applications {
		connections = append(connections, a.connect(t))
	}

	change()

	for i, c := range connections {
		if id := c.ask(t); id != c.id {
			t.Fatalf("the steps have cut the connection of %q: %s", c.Args, c.Output())
		}
		c.close()
		applications[i].connect(t).close()
	}
}

type appConnection struct {
	*Process
	input    io.WriteCloser
	identify string
	id       string
	answered int // the length of the output after the last answer
}

func (a application) connect(t testing.TB) *appConnection {
	t.Helper()
	cmd := exec.Command(a.command[0], a.command[1:]...)
	cmd.Env = []string{"HOME=/nonexistent", "SSL_CERT_FILE=" + os.DevNull, "MYSQL_PWD=" + Alice.Password,
		"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8"}
	input := kit.Must(cmd.StdinPipe())(t)

	c := &appConnection{Process: Start(t, cmd), input: input, identify: a.identify}
	c.id = c.ask(t)
	return c
}

var number = regexp.MustCompile(`^\d+\n$`)

func (c *appConnection) ask(t testing.TB) string {
	t.Helper()
	_, _ = fmt.Fprintln(c.input, c.identify) // a program that has exited has said why

	var answer string
	kit.Eventually(t, "the application to answer", func() bool {
		answer = c.Output()[c.answered:]
		return strings.HasSuffix(answer, "\n")
	})
	if !number.MatchString(answer) {
		t.Fatalf("the application %q is locked out: %s", c.Args, answer)
	}

	c.answered += len(answer)
	return answer
}

func (c *appConnection) close() {
	_ = c.input.Close() // the program then exits
	<-c.Exited()
}
