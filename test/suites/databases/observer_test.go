// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// connectObserver gives the fixture one lasting connection of the administrator, for ask. Tests poll the server, and
// a client program with its login costs a hundred times as much as a query. Redis needs none: redis-cli is cheap.
func (f *fixture) connectObserver(t *testing.T) {
	t.Helper()

	addr := cmp.Or(f.adminAddr, f.db.Addr)
	login := peers.Admin.User + ":" + peers.Admin.Password

	var err error
	switch f.protocol {
	case "postgres": // PgBouncer keeps no prepared statements
		f.observer, err = sql.Open("pgx", "postgres://"+login+"@"+addr+"/shop?default_query_exec_mode=simple_protocol")
	case "mysql":
		f.observer, err = sql.Open("mysql", login+"@tcp("+addr+")/shop?tls=skip-verify")
	default:
		return
	}
	kit.Check(t, err)

	t.Cleanup(func() { f.observer.Close() })
}

// ask runs a statement as the administrator. It returns the only value of the answer, or "" if there is none.
func (f *fixture) ask(t *testing.T, statement string) string {
	t.Helper()

	if f.observer == nil {
		return f.admin().mustRun(t, statement)
	}

	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout) // cleanups ask, too
	defer cancel()

	var value string
	err := f.observer.QueryRowContext(ctx, statement).Scan(&value)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		t.Fatalf("%s: %v", statement, err)
	}
	return value
}

// waitAnswer repeats ask until the answer has a text.
func (f *fixture) waitAnswer(t *testing.T, statement, text string) {
	t.Helper()

	harness.WaitText(t, text, func() string { return f.ask(t, statement) })
}
