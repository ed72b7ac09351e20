// SPDX-License-Identifier: Apache-2.0

package wire

import "testing"

func TestIsKeepAlive(t *testing.T) {
	for sql, want := range map[string]bool{
		"": true, " ; ": true, "-- ping": true, "/* ping */ SELECT 1": true, "Select 1;\n": true, "SELECT 1 FROM DUAL": true,
		"select 12": false, "select 1 from orders": false, "select 1; delete from orders": false,
		"-- ping\ndelete from orders": false, "/*!40000 delete from orders */": false, "/*M! delete from orders */": false,
	} {
		if IsKeepAlive([]byte(sql)) != want {
			t.Errorf("%q: want %t", sql, want)
		}
	}
}
