// SPDX-License-Identifier: Apache-2.0

package databases

// Statements that all SQL servers understand; see dialect.
const (
	sqlReset   = "UPDATE counter SET n = 0"
	sqlLock    = "BEGIN; SELECT 'locked' FROM counter FOR UPDATE;"
	sqlUnlock  = "ROLLBACK;"
	sqlWrite   = "UPDATE counter SET n = n + 1"
	sqlWritten = "SELECT n FROM counter FOR UPDATE" // waits for a write that is committing
)

var sqlSchema = []string{
	"CREATE TABLE counter (n int)", "INSERT INTO counter VALUES (0)",
	"CREATE TABLE orders (n int)", "CREATE TABLE scratch.orders (n int)",
}

// otherSchema empties a table that has the same name as one in the current schema.
var otherSchema = query{"other schema", []string{
	"BEGIN", "INSERT INTO orders VALUES (1), (2)", "INSERT INTO scratch.orders VALUES (3)", "DELETE FROM scratch.orders",
	"SELECT count(*) FROM orders", "SELECT count(*) FROM scratch.orders", "ROLLBACK",
}, `^2\n0$`}
