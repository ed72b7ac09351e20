// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestUpgradeKeepsTheMajority(t *testing.T) {
	for _, tc := range []struct {
		states   string // of n1, n2, and so on
		majority bool   // according to the running agent
		want     string // in the error
	}{
		{"alive left left", true, "(running: 1 of 3): start or remove n2, n3, then upgrade again"},
		{"alive alive dead left", true, "(running: 2 of 4): start or remove n3, n4,"},
		{"alive left", true, ""},
		{"alive left removed", true, ""},
		{"alive alive left", true, ""},
		{"alive suspect left", true, ""},
		{"alive left left", false, ""},
		{"alive dead dead", false, ""},
	} {
		info := api.ClusterInfo{Ready: true, Majority: tc.majority}
		for i, state := range strings.Fields(tc.states) {
			info.Nodes = append(info.Nodes, api.NodeInfo{Name: fmt.Sprint("n", i+1), State: state})
		}

		err := keepsMajority(info)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s, majority %v: got %v, want %q", tc.states, tc.majority, err, tc.want)
		}
	}
}
