// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// The user's own server can start after Curfew has taken its port.
func TestChoiceOfAUsualPortGetsAWarning(t *testing.T) {
	t.Parallel()
	l := newLaptop(t, newSite(t, service("echo", peers.StartEcho(t)), ""), nil)
	l.up()

	l.mustRun("curfew up --port echo=1521 2>&1 | grep 'default port for Oracle'")
	l.mustRun("curfew up --port echo=11521 >out 2>&1 && ! grep 'default port' out")

	connect := l.start(l.curfew("connect", "echo", "--listen", "127.0.0.1:1433"))
	l.awaitOutput(connect, "default port for SQL Server", kit.Patience)
}
