// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestWhichServicesAreStrictByDefault(t *testing.T) {
	for name, tt := range map[string]struct {
		cluster    config.Cluster
		second     string // the partition of the second service
		want       string
		onlyStrict bool
	}{
		"no setting":           {want: "db ssh", onlyStrict: true},
		"a strict service":     {second: config.PartitionStrict, want: "db", onlyStrict: true},
		"an emergency service": {second: config.PartitionAvailable, want: "db"},
		"start_alone":          {cluster: config.Cluster{StartAlone: true}},
		"serve_removed":        {cluster: config.Cluster{ServeRemoved: true}, second: config.PartitionStrict},
	} {
		live := NewLive(&Proxy{Config: &config.Config{Cluster: tt.cluster,
			Services: []config.Service{{Name: "db"}, {Name: "ssh", Partition: tt.second}}}})

		got := strings.Join(live.DefaultKeys(), " ")
		if only := live.OnlyStrict(); got != tt.want || only != tt.onlyStrict {
			t.Errorf("%s: got %q and %v, want %q and %v", name, got, only, tt.want, tt.onlyStrict)
		}
	}
}
