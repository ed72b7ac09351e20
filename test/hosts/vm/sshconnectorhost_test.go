// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	connectorUnit   = "curfew-connector"
	processesUnit   = "curfew-connector-processes"
	connectorConfig = "/etc/curfew/connector.yaml"
	processesSocket = "/run/" + processesUnit + "/reap.sock"
	connectorPins   = pinRoot + "/" + processesUnit
)

// connectorServices don't set "processes", so the tests see the default.
const connectorServices = `  - {name: far, protocol: ssh, connectors: {}, upstream: '127.0.0.1:22', allow: 'true'}
  - {name: far-echo, connectors: {}, upstream: '` + upstreamAddr + `', allow: 'true'}
`

// connectorHost is the guest while the package's connector serves its sshd. The only node is gateway, which tracks no
// processes itself, and which the test's curfew commands use by default.
type connectorHost struct {
	*host
	token  string
	prober person
}

// newConnectorHost starts the node. The connector doesn't run until the test calls restart.
func newConnectorHost(t *testing.T) *connectorHost {
	t.Helper()
	startUpstream(t)
	gateway.startMemberWith(t, connectorServices)
	t.Setenv("CURFEW_SOCKET", strings.TrimPrefix(gateway.socket(), "--socket="))
	must(t, "curfew", "cluster", "init")
	token, _, _ := strings.Cut(must(t, "curfew", "cluster", "token", "--connector", "*"), "\n")

	t.Cleanup(func() {
		if t.Failed() {
			log, _ := run("journalctl", "-u", "curfew-connector*", "-u", gateway.name, "-n", "60") // only informative
			t.Log(log)
		}

		must(t, "systemctl", "stop", connectorUnit, processesUnit)
		must(t, "rm", "-rf", connectorConfig, connectorPins, "/var/lib/curfew-connector", "/var/lib/private/curfew-connector")
		_ = os.Remove(pinRoot) // it may be missing, or contain the agent's pins
		must(t, "systemctl", "reset-failed")
	})
	return &connectorHost{host: newHost(t), token: token, prober: newPerson(t, "prober", time.Hour)}
}

// restart starts the connector with more at the end of its file, and waits until the node can use it.
func (h *connectorHost) restart(more string) {
	h.t.Helper()
	file := fmt.Sprintf("join: %s\nallow: [127.0.0.1:22, %s]\n%s", h.token, upstreamAddr, more)
	kit.Check(h.t, os.WriteFile(connectorConfig, []byte(file), 0o600))
	must(h.t, "systemctl", "reset-failed") // systemd limits the starts in a row
	must(h.t, "systemctl", "restart", connectorUnit)

	eventually(h.t, "a stream through the connector", func() error {
		conn, err := h.dial(h.prober, "far-echo")
		if err != nil {
			return err
		}
		defer conn.Close()
		return probe.Echo(conn)
	})
}

func (h *connectorHost) dial(p person, service string) (net.Conn, error) {
	return tls.Dial("tcp", gateway.mainPort(), p.TLS(h.t, service+".guest", "curfew"))
}

// loginOf creates a session for the subject, and logs in to the shared account through the connector.
func (h *connectorHost) loginOf(subject string) login {
	h.t.Helper()
	conn := kit.Must(h.dial(newPerson(h.t, subject, time.Hour), "far"))(h.t)
	return h.loginOver(conn, account)
}

// unitProperty returns a property of a systemd unit, such as ActiveState.
func unitProperty(t testing.TB, unit, name string) string {
	t.Helper()
	return must(t, "systemctl", "show", "--value", "--property", name, unit)
}

// awaitProperty waits until a property of a systemd unit has this value.
func awaitProperty(t testing.TB, unit, name, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s=%s in %s", name, want, unit), func() error {
		if got := unitProperty(t, unit, name); got != want {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
}
