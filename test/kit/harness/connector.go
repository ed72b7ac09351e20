// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// OwnCluster is for Config.Extra. It makes an agent the first node of a cluster, which connectors can join.
func OwnCluster(t testing.TB) string {
	return fmt.Sprintf("\ncluster: {listen: \"127.0.0.1:%d\"}\n", peers.FreePort(t))
}

// ConnectorToken makes a token for a name. More are further arguments.
func (a *Agent) ConnectorToken(t testing.TB, name string, more ...string) string {
	t.Helper()
	return strings.TrimSpace(a.MustCurfew(t, append([]string{"cluster", "token", "--connector", name}, more...)...).Stdout)
}

// ConnectorUser is the UID and GID of a Connector. It isn't nobody's, because the limit on an agent's threads counts all
// of its user's.
const ConnectorUser = 28444

// Connector is a curfew connector that runs without privileges. Only Allow is required.
type Connector struct {
	Token, Name string
	Allow       []string
	Env         []string
	Host        *network.Host // nil: that of the test
	Dir         string        // of its state; Start makes one if it is empty
	Args        []string      // further ones
	Program     string        // the path of curfew; empty: Binary
	// Hostname and MachineID are those of its host. Both or none must be set.
	Hostname, MachineID string

	*peers.Process
}

// Start starts the connector, also again. It does not wait. The end of the test stops it.
func (c *Connector) Start(t testing.TB) *Connector {
	t.Helper()
	kit.Check(t, kit.Isolated())
	const user = ConnectorUser
	program, err := os.Open(cmp.Or(c.Program, Binary(t))) // that user may not enter its directory
	if err == nil && c.Dir == "" {
		c.Dir, err = os.MkdirTemp("", "curfew-test-")
		t.Cleanup(func() { os.RemoveAll(c.Dir) })
	}
	kit.Check(t, errors.Join(err, os.Chown(c.Dir, user, user)))
	defer program.Close()
	cmd := exec.Command("/proc/self/fd/3", "connector", "--join", c.Token, "--name", c.Name, "--state", c.Dir,
		"--allow", strings.Join(c.Allow, ","), "--log-format", "text")
	cmd.Args = append(cmd.Args, c.Args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	if c.Hostname != "" {
		cmd = c.onOwnMachine(t, user, cmd.Args)
	}
	cmd.ExtraFiles = []*os.File{program}
	cmd.Env = append([]string{}, c.Env...)
	c.Process = startOnHost(t, c.Host, cmd)
	return c
}

// onOwnMachine returns a command that runs another one as a user, with Hostname and MachineID.
func (c *Connector) onOwnMachine(t testing.TB, user int, command []string) *exec.Cmd {
	t.Helper()
	kit.Need(t, kit.Mounts)

	etc := filepath.Join(c.Dir, "etc") // the host may have no machine-id to cover
	err := errors.Join(os.MkdirAll(etc, 0o755), os.WriteFile(filepath.Join(etc, "machine-id"), []byte(c.MachineID), 0o644))
	kit.Check(t, err)

	const script = `echo "$0" >/proc/sys/kernel/hostname && mount --bind "$1" /etc && shift && exec "$@"`
	id := fmt.Sprint(user)
	wrapper := []string{"-um", "sh", "-c", script, c.Hostname, etc, "setpriv", "--reuid", id, "--regid", id, "--clear-groups"}
	return exec.Command("unshare", slices.Concat(wrapper, command)...)
}

// PID returns the ID of the connector's process.
func (c *Connector) PID() int { return c.Cmd.Process.Pid }

// WaitConnector waits until connectors with these names are connected to the agent.
func (a *Agent) WaitConnector(t testing.TB, names ...string) {
	t.Helper()
	Eventually(t, "connectors at "+a.Name, func() error {
		list, err := a.Control.Connectors(t.Context())
		for _, name := range names {
			here := func(c api.ConnectorInfo) bool { return c.Name == name && slices.Contains(c.Nodes, a.Name) }
			if err == nil && !slices.ContainsFunc(list, here) {
				err = errors.New(name + " is missing")
			}
		}
		return err
	})
}

// HTTPSProxy starts a proxy that allows only one address, and connects to the result of target in its place. It returns
// an element of Connector.Env. As Squid does, it ends a tunnel at the first FIN, and turns a reset into a FIN.
func HTTPSProxy(t testing.TB, allowed string, target func() string) string {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, l, func(client net.Conn) {
		if r, err := http.ReadRequest(bufio.NewReader(client)); err != nil || r.RequestURI != allowed {
			return
		}
		server, err := net.Dial("tcp", target())
		if err != nil {
			return
		}
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(server, client)
			server.Close()
		}()
		_, _ = io.Copy(client, server)
	})
	return "HTTPS_PROXY=http://" + l.Addr().String()
}
