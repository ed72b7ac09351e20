// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const gatewayConfig = `name: gateway
listen: [127.0.0.1:9443]
user: nobody
state: /var/lib/gateway/state
run: /run/gateway
enforcement: userspace
cluster: {listen: 127.0.0.1:9946}
services: [{name: echo, upstream: 127.0.0.1:7001, allow: 'true'}]
`

// The line that another node prints makes this host a member. The test is late, because the host stays one.
func TestOneCommandJoinsAfterReboot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gateway.yaml")
	if err := errors.Join(os.WriteFile(path, []byte(gatewayConfig), 0o600), os.MkdirAll("/var/lib/gateway", 0o755)); err != nil {
		t.Fatal(err)
	}
	must(t, "systemd-run", "--unit=gateway", "--service-type=notify", "curfew", "agent", "--config", path)
	defer must(t, "systemctl", "stop", "gateway")
	const socket = "--socket=/run/gateway/control.sock"
	line := regexp.MustCompile(`curfew setup --join .*`).FindString(must(t, "curfew", socket, "cluster", "token"))
	t.Log(must(t, "sh", "-c", line+" --force --name db1"))
	eventually(t, "the host's service", func() error {
		out, err := run("curfew", socket, "services")
		if err == nil && !strings.Contains(out, "ssh.db1") {
			err = errors.New(out)
		}
		return err
	})
}
