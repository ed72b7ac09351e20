// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestHealthOfAnotherMemberIsBounded(t *testing.T) {
	long := strings.Repeat("é", 1000)
	o := Offer{Address: "gw:8443", Health: api.Health{Enforcement: long, Layers: make([]string, 100)}}
	for range 25 {
		o.Health.Problems = append(o.Health.Problems, api.Problem{About: long, Text: long, Hint: long})
	}

	data, _ := json.Marshal(o)
	h := decode(data).Health
	if len(h.Problems) != maxProblems || len(h.Layers) != maxLayers || len(h.Enforcement) > maxText {
		t.Fatalf("%d problems, %d layers", len(h.Problems), len(h.Layers))
	}
	if first := h.Problems[0].Text; len(first) > maxText || !utf8.ValidString(first) {
		t.Errorf("%q", first)
	}
	if last := h.Problems[maxProblems-1].Text; last != "16 more problems" {
		t.Errorf("%q", last)
	}
	if again := Brief(h); !reflect.DeepEqual(again, h) {
		t.Errorf("the receiver has changed what the sender had shortened: %+v", again)
	}
}

func TestLastDrillDoesNotDependOnClocks(t *testing.T) {
	member := func(name string, d api.LastDrill) Member {
		d.Node = name
		return Member{ID: name, Name: name, Reachable: true, Offer: &Offer{Drill: &d}}
	}
	ahead := member("ahead", api.LastDrill{Number: 1, Passed: true, Time: time.Now().Add(time.Hour)})
	passed := member("passed", api.LastDrill{Number: 2, Passed: true, Time: time.Now()})
	failed := member("failed", api.LastDrill{Number: 2, Time: time.Now()})

	for want, members := range map[string][]Member{"passed": {ahead, passed}, "failed": {passed, failed, ahead}} {
		if got := newCatalog(members, nil).LastDrill().Node; got != want {
			t.Errorf("got the drill of %s, want %s", got, want)
		}
	}
}
