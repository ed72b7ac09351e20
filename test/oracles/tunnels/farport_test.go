// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// On this line, a running curfew up answers twice with its old ports before it has the services. On a shorter one, a
// lost packet can do the same.
func TestAFarUserMovesAPort(t *testing.T) {
	kit.Long(t)
	t.Parallel()

	site := newSite(t, service("echo", peers.StartEcho(t)), "")
	l := newLaptop(t, site, netfault.NewLine(t, 800*time.Millisecond))
	l.up()

	l.mustRun(fmt.Sprintf("curfew up --port echo=%d && curfew env echo | grep %[1]d", peers.FreePort(t)))
}
