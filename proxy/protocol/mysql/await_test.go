// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func preparedAs(id string) string { return answer("\x00" + id + strings.Repeat("\x00", 10)) }

// awaitableAfter sends the turns in pieces of a size.
func awaitableAfter(t *tracker, size int, turns ...string) bool {
	r := &wiretest.Relay{Tracker: t}
	for _, turn := range turns {
		r.Send(turn, size)
	}
	return t.Awaitable(true)
}

func TestAResetIsPreferredWhereItStopsAWrite(t *testing.T) {
	long := strings.Repeat(" ", 300)
	for sql, want := range map[string][2]bool{ // before and during the rows
		"/* report */ SELECT * FROM t":                {true, true},
		"SELECT /*!40001 SQL_NO_CACHE */ * FROM t;":   {true, true},
		"SELECT COUNT(*), (1) FROM t WHERE a IN (2)":  {true, true},
		"INSERT INTO t (returning_user) VALUES (f())": {true, false},
		"/* report (daily); */ SELECT year(d) FROM t": {true, true},
		"SET autocommit = 1":                          {true, false},
		"UPDATE statement SET paid = 1":               {true, false},
		"BEGIN":                                       {true, false},
		"DROP TABLE t" + long + ";\n":                 {true, false},
		"DO 1" + long[:';'-5]:                         {true, false}, // its header has a semicolon

		"DELETE FROM t" + long + "ReTurning *":          {},
		"SELECT archive(id) FROM t":                     {},
		"SELECT `archive` (id) FROM t":                  {},
		"SELECT shop.round(id) FROM t":                  {},
		"BEGIN NOT ATOMIC CALL p(); END":                {},
		"SELECT archive/* x */(id)":                     {},
		"call batch()":                                  {},
		"SET @n=1; CALL p()":                            {},
		"SELECT 2" + long + "; CALL p()":                {},
		"SET STATEMENT sql_mode='' FOR CALL p()":        {},
		"/*!50000 CALL p() */":                          {},
		"/*M! CALL p */ (1)":                            {},
		"# select\nCALL p()":                            {},
		"/*" + long + "*/ CALL p()":                     {},
		"EXECUTE IMMEDIATE 'CALL p()'":                  {},
		"IF 1 THEN SELECT 1; DELETE FROM t; END IF":     {},
		"do_it: LOOP SELECT 1; DELETE FROM t; END LOOP": {},
	} {
		prepare := ask("\x16" + sql)
		for form, sent := range map[string][]string{
			"text":             {ask("\x03" + sql)},
			"prepared earlier": {prepare, preparedAs("\x07"), ask("\x16select 2"), preparedAs("\x08"), execute7},
			"after an error":   {prepare, preparedAs("\x07"), ask("\x16select ,"), answer(denied), execute7},
			"prepared last":    {prepare, ask("\x17\xff\xff\xff\xff"), preparedAs("\x07")},
			"in bulk":          {prepare, preparedAs("\x07"), ask("\xfa\x07\x00\x00\x00;;a")},
		} {
			for _, size := range []int{1, 1000} {
				tracker := trackerWith(0)
				before := awaitableAfter(tracker, size, sent...)
				if tracker.MaySendBeforeCommit() == want[0] {
					t.Errorf("%q, %s: it may send before its commit: %t", sql, form, want[0])
				}

				during := awaitableAfter(tracker, size, answer("\x01", column, eof))
				if got := [2]bool{before, during}; got != want {
					t.Errorf("%q, %s, in pieces of %d: %v", sql, form, size, got)
				}
			}
		}
	}
}

func TestAResetIsPreferredInDoubt(t *testing.T) {
	const start = "\x03\x00\x01delete from t"

	for name, sent := range map[string][]string{
		"a pipeline":           {ask(start), ask(start)},
		"an unknown statement": {execute7},
		"a closed statement":   {ask("\x16select 2"), preparedAs("\x07"), ask("\x19\x07\x00\x00\x00"), execute7},
		"a very long query":    {ask(start + strings.Repeat(" ", maxScanned))},
		"an attribute":         {ask("\x03\x01\x01\x00\x01\x01\x00\x06select\x01call p()")},
	} {
		if awaitableAfter(trackerWith(clientQueryAttributes), 1<<20, sent...) {
			t.Errorf("%s is awaited", name)
		}
	}
}

func TestAProcedureLaterInAPipelineIsDoubtful(t *testing.T) {
	tracker := trackerWith(0)
	awaitableAfter(tracker, 1000, ask("\x03delete from t"), ask("\x03call p()"))
	if !tracker.MaySendBeforeCommit() {
		t.Error("a kill would wait for its answer")
	}
}
