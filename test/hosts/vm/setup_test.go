// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const gatewayConfig = `name: gateway
listen: [127.0.0.1:9443]
user: nobody
state: /var/lib/gateway/state
run: /run/gateway
enforcement: userspace
cluster: {listen: 127.0.0.1:9946}
services:
  - {name: echo, upstream: 127.0.0.1:7001, allow: 'true'}
  - {name: far, upstream: 127.0.0.1:7001, allow: 'true', connectors: {}}
`

// The line that another node prints makes this host a member. The test is late, because the host stays one.
func TestOneCommandJoinsAfterReboot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gateway.yaml")
	kit.Check(t, errors.Join(os.WriteFile(path, []byte(gatewayConfig), 0o600), os.MkdirAll("/var/lib/gateway", 0o755)))
	must(t, "systemd-run", "--unit=gateway", "--service-type=notify", "curfew", "agent", "--config", path)
	defer must(t, "systemctl", "stop", "gateway")
	const socket = "--socket=/run/gateway/control.sock"
	must(t, "curfew", socket, "cluster", "init")
	line := regexp.MustCompile(`curfew setup --join .*`).FindString(must(t, "curfew", socket, "cluster", "token"))
	t.Log(must(t, "sh", "-c", line+" --force --name db1 --allow true"))
	eventually(t, "the host's service", func() error {
		out, err := run("curfew", socket, "services")
		if err == nil && !strings.Contains(out, "ssh.db1") {
			err = errors.New(out)
		}
		return err
	})
	t.Run("the unit of a connector", func(t *testing.T) { testConnectorUnit(t, socket) })
}

// testConnectorUnit leaves the connector and its privileged unit running, for TestPurge.
func testConnectorUnit(t *testing.T, socket string) {
	token, _, _ := strings.Cut(must(t, "curfew", socket, "cluster", "token", "--connector", "*"), "\n")
	file := "join: " + token + "\nallow: [" + upstreamAddr + ", 127.0.0.1:22]\n"
	kit.WriteFile(t, "/etc/curfew/connector.yaml", file)
	must(t, "systemctl", "enable", "--now", "curfew-connector")
	must(t, "systemctl", "is-active", processesUnit)
	startUpstream(t)
	t.Setenv("CURFEW_SOCKET", strings.TrimPrefix(socket, "--socket="))
	config := signIn(t, "alice", time.Hour).TLS(t, "far.guest", "curfew")
	eventually(t, "a stream through the connector", func() error {
		conn, err := tls.Dial("tcp", "127.0.0.1:9443", config)
		if err != nil {
			log, _ := run("journalctl", "-u", "curfew-connector", "-n", "10", "-o", "cat") // only informative
			return errors.Join(err, errors.New(log))
		}
		defer conn.Close()
		return probe.Echo(conn)
	})

	_, err := os.Stat("/sys/class/dmi/id/product_uuid")
	hasHardwareID := err == nil
	if home := must(t, "cat", "/var/lib/curfew-connector/home.json"); strings.Contains(home, "hardware") != hasHardwareID {
		t.Errorf("the unit must pass on the ID of the hardware: %s", home)
	}
}
