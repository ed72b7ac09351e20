// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strings"
	"testing"
	"time"
)

func TestEveryPrefixSelectsItsSessions(t *testing.T) {
	table, err := NewTable(TableConfig{Clock: &bubbleClock{start: time.Now()}})
	if err != nil {
		t.Fatal(err)
	}
	ids := []ID{{0, 0, 0, 1}, {0, 1}, {0, 1, 0x10}, {0x07, 0xff, 0xff}, {0x08}, {0xff, 0xfe}, {0xff, 0xff, 0xff, 0xff}, NewID()}
	prefixes := []string{"u", "00u0", "0000\n", "é", strings.Repeat("0", 27)}
	for i, id := range ids {
		if _, err := table.Create(Session{ID: id, Key: numberedKey(i), Identity: Identity{Subject: "a"}}, time.Hour); err != nil {
			t.Fatal(err)
		}
		for n := range len(id.String()) {
			prefixes = append(prefixes, id.String()[:n+1])
		}
	}
	for _, prefix := range prefixes {
		want := 0
		for _, id := range ids {
			if strings.HasPrefix(id.String(), prefix) {
				want++
			}
		}
		if got := len(table.Select(Selector{ID: prefix}, false)); got != want {
			t.Errorf("%q selects %d sessions, want %d", prefix, got, want)
		}
	}
}
