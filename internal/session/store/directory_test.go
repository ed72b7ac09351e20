// SPDX-License-Identifier: Apache-2.0

//go:build linux

package store

import (
	"errors"
	"os"
	"testing"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
)

func TestProvisionedRecordsSurviveARestart(t *testing.T) {
	c := Config{Dir: t.TempDir(), Clock: hostclock.Clock{}}
	if err := os.Chmod(c.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for want, records := range []map[string][]byte{{"a": []byte(`1`), "b": []byte(`2`)}, {"a": nil}, nil} {
		s, err := Open(c)
		if err != nil {
			t.Fatal(err)
		}
		list, err := s.LoadRecords()
		if err := errors.Join(err, s.PutRecords(records), s.Close()); err != nil {
			t.Fatal(err)
		}
		if len(list) != []int{0, 2, 1}[want] || len(list) == 1 && string(list[0]) != "2" {
			t.Errorf("start %d: %q", want+1, list)
		}
	}
}
