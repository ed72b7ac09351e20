// SPDX-License-Identifier: Apache-2.0

package api

import (
	"reflect"
	"slices"
	"testing"
)

// Plain must return false for a new selector. Otherwise kill --local would ignore the selector, and end too many
// sessions.
func TestOnlyKnownSelectorsArePlain(t *testing.T) {
	plain := []string{"Session", "Subject", "All"}
	options := []string{"Reason", "DryRun", "NoWait", "Timeout", "Lock", "LockFor", "SpareProcesses"}
	fields := reflect.TypeFor[KillRequest]()
	for i := range fields.NumField() {
		var r KillRequest
		switch f := reflect.ValueOf(&r).Elem().Field(i); f.Kind() {
		case reflect.String:
			f.SetString("x")
		case reflect.Bool:
			f.SetBool(true)
		case reflect.Int64:
			f.SetInt(1)
		case reflect.Uint64:
			f.SetUint(1)
		default:
			t.Fatalf("%s is a %v: set it here", fields.Field(i).Name, f.Kind())
		}
		name := fields.Field(i).Name
		if option := slices.Contains(options, name); r.Empty() != option {
			t.Errorf("%s alone selects something: %t", name, !r.Empty())
		}
		if want := slices.Contains(plain, name) || slices.Contains(options, name); r.Plain() != want {
			t.Errorf("%s is plain: %t", name, r.Plain())
		}
	}
}
