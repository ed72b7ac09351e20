// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// MySQL's server wants the password itself at a user's first login, and then only a proof of it, until its privileges are flushed.
// MariaDB's server has no such method.
func TestMySQLAsksForThePassword(t *testing.T) {
	peers.NeedMySQL(t)
	d := newDesk(t)
	u := d.newUser(t)
	const query = ` -e "select concat('rea', 'dy')"`
	for _, command := range []string{d.mysql(u) + query, d.mariadbAt(u, d.store) + query, "node programs/client.mjs mysql2 " + u.arguments(d.store)} {
		<-openTerminal(t, u.Laptop, d.mysql(u)+` -e "flush privileges"`).Exited()
		for range 2 {
			openTerminal(t, u.Laptop, command).wait(t, 0, "ready")
		}
	}
}
