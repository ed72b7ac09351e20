// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/curfew-proxy/curfew/test/kit"
)

// testKillInPipeline has writes behind the running one that would commit at once. PostgreSQL goes on with them after a
// cancel request.
func testKillInPipeline(t *testing.T, f *fixture) {
	for _, s := range f.services {
		for _, syncEach := range []bool{true, false} {
			t.Run(fmt.Sprint(s.name, "-", syncEach), func(t *testing.T) {
				c := f.newClient(t, cell{localPort, s})
				conn, err := pgconn.Connect(t.Context(),
					fmt.Sprintf("postgres://%s:%s@%s:%s/shop", c.account.User, c.account.Password, c.host, c.port))
				kit.Check(t, err)
				defer conn.Conn().Close()
				release, pipeline := f.blockWrites(t), conn.StartPipeline(t.Context())
				for _, sql := range []string{f.write, "INSERT INTO orders VALUES (1)", "INSERT INTO orders VALUES (2)"} {
					if pipeline.SendQueryParams(sql, nil, nil, nil, nil); syncEach {
						pipeline.SendPipelineSync()
					}
				}
				kit.Check(t, pipeline.Sync())
				f.waitAnswer(t, f.writers, "blocked_clients:1")
				if kill, res := c.agent.KillJSON(t, c.session); res.Code != 0 || kill.StatementsCancelled == 0 {
					t.Errorf("kill: %+v", res)
				}
				release(0)
				if got := f.admin().mustRun(t, "DELETE FROM orders RETURNING n"); got != "" {
					t.Errorf("committed: %s", got)
				}
			})
		}
	}
}
