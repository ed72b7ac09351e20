// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestRowComparesEachRoundWithTheBetterPeer(t *testing.T) {
	subjects := []subject{{name: curfew, ours: true}, {name: noGate, ours: true}, {name: haproxy}, {name: nginx}}
	r := results{
		curfew:  {"x": {10, 30, 16}, "pq": {20, 40, 60}},
		noGate:  {"x": {1, 1, 1}, "pq": {2, 2, 2}},
		haproxy: {"x": {20, 40, 20}},
		nginx:   {"x": {10000, 12345, 16000}},
	}
	for _, c := range []struct {
		metric metric
		want   string
	}{
		{metric{name: "x", goal: 0.8}, "x|16|1|20|12300|ratio 0.75 (0.50 to 0.80)|at most 0.8: met"},
		{metric{name: "x", goal: 0.7}, "x|16|1|20|12300|ratio 0.75 (0.50 to 0.80)|at most 0.7: MISSED"},
		{metric{name: "x", goal: 1.1, more: true}, "x|16|1|20|12300|ratio 0.00 (0.00 to 0.00)|at least 1.1: MISSED"},
		{metric{name: "x", most: 16}, "x|16|1|20|12300|(10.00 to 30.00)|at most 16: met"},
		{metric{name: "pq", peersRow: "x"}, "pq|40|2|20|12300|ratio 1.00 (1.00 to 3.00)|"},
	} {
		if got := strings.Join(r.row(subjects, c.metric), "|"); got != c.want {
			t.Errorf("%+v:\n got %s\nwant %s", c.metric, got, c.want)
		}
	}
}

func TestBuildsAreComparedBesidePeers(t *testing.T) {
	r := results{curfew: {"x": {10, 30, 16}}, otherBuild: {"x": {20, 40, 20}}, nginx: {"x": {1, 1, 1}}}
	got := r.toOtherBuild(metric{name: "x"})
	if want := "ratio 0.75 (0.50 to 0.80) to the other build"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTablesNeedNotHaveAllSubjects(t *testing.T) {
	for _, s := range allSubjects("other") {
		r := make(results)
		for _, l := range loads {
			for _, m := range l.metrics {
				if len(l.subjectsAmong([]subject{s})) > 0 {
					r.add(s.name, m.name, 1)
				}
			}
		}
		var out strings.Builder
		printTables(&out, loads, allSubjects("other"), r)
		tables := strings.TrimPrefix(out.String(), method)
		if !strings.Contains(tables, s.name) || strings.Contains(tables, "ratio") {
			t.Errorf("only %s:\n%s", s.name, tables)
		}
	}
}

func TestPick(t *testing.T) {
	for list, want := range map[string][]string{
		"":              {curfew, haproxy, smallHAProxy, nginx, ssh, pgbouncer},
		"nginx,no gate": {noGate, nginx},
		"ngnix":         nil,
	} {
		got, err := pick(allSubjects(""), list, noGate)
		if !slices.Equal(namesOf(got), want) || (err != nil) != (want == nil) {
			t.Errorf("%q: %v, %v; want %v", list, got, err, want)
		}
	}
}

// ssh always has a local port. Without one for Curfew, only ssh's figures would include what waits behind that port.
func TestEndsCompareLikeWithLike(t *testing.T) {
	for _, l := range endLoads() {
		for _, peer := range l.peers {
			if hasLocalPort := peer == ssh; hasLocalPort != l.tunnel {
				t.Errorf("%s: only one of curfew and %s has a local port", l.name, peer)
			}
		}
	}
}
