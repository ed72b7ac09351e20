// SPDX-License-Identifier: Apache-2.0

package wire

import "bytes"

// MaxKeepAlive is the length of the longest message that can be a keep-alive. Trackers do not read longer statements.
const MaxKeepAlive = 192

// keepAlives are the statements with which drivers, pools and database tools test a connection.
var keepAlives = [][]byte{[]byte("select 1"), []byte("select 1 from dual"), []byte("select 'keep alive'")}

// IsKeepAlive reports whether SQL text only tests the connection: it is empty, a comment, or one of keepAlives.
func IsKeepAlive(sql []byte) bool {
	sql = SkipComments(sql)
	for len(sql) > 0 && isBlank(sql[len(sql)-1]) {
		sql = sql[:len(sql)-1]
	}
	for _, known := range keepAlives {
		if len(sql) == len(known) && bytes.EqualFold(sql, known) {
			return true
		}
	}
	return len(sql) == 0
}

// BeginsWith reports whether SQL text begins with a keyword, in any case.
func BeginsWith(sql []byte, keyword string) bool {
	sql = SkipComments(sql)
	return len(sql) >= len(keyword) && bytes.EqualFold(sql[:len(keyword)], []byte(keyword))
}

// SkipComments removes blanks and comments from the start of sql. MySQL executes /*! and /*M! comments, so they stay.
func SkipComments(sql []byte) []byte {
	begins := func(prefix string) bool { return bytes.HasPrefix(sql, []byte(prefix)) }
	for len(sql) > 0 {
		switch {
		case isBlank(sql[0]):
			sql = sql[1:]
		case begins("--"):
			_, sql, _ = bytes.Cut(sql, []byte("\n"))
		case begins("/*") && !begins("/*!") && !begins("/*M!"):
			_, sql, _ = bytes.Cut(sql[2:], []byte("*/"))
		default:
			return sql
		}
	}
	return sql
}

func isBlank(c byte) bool { return c <= ' ' || c == ';' }
