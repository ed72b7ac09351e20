// SPDX-License-Identifier: Apache-2.0

package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestFileWithRetiredKeysLoads(t *testing.T) {
	var warnings []string
	hooks := Hooks{Rules: fakeRules{}, SkipFiles: true, Warn: func(p *Problem) {
		warnings = append(warnings, p.Error())
	}}
	const cluster = "cluster:\n  listen: 0.0.0.0:7946\n  advertise: 10.0.0.1:7946\n"

	got, err := parse("f.yaml", "/", []byte(cluster+"  wait_to_join: true"+minimal+"    allow_cancel: true\n"), hooks)
	if err != nil {
		t.Fatal(err)
	}
	if want, _ := parseText(cluster + minimal); !reflect.DeepEqual(got, want) {
		t.Errorf("the keys have an effect: %+v", got)
	}

	for place, key := range map[string]string{
		"f.yaml:4:3: cluster.wait_to_join":     "cluster.wait_to_join",
		"f.yaml:9:5: services[0].allow_cancel": "services.allow_cancel",
	} {
		want := place + ": this key is retired and has no effect; " + retiredKeys[key]
		if !slices.Contains(warnings, want) {
			t.Errorf("%q is missing in %q", want, warnings)
		}
	}
}

func TestRetiredKeyElsewhereIsUnknown(t *testing.T) {
	if _, err := parseText("wait_to_join: true" + minimal); err == nil || !strings.Contains(err.Error(), "unknown key") {
		t.Error(err)
	}
}
