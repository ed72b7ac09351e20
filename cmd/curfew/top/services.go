// SPDX-License-Identifier: Apache-2.0

package top

import (
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func (m *model) serviceTable() *table {
	t := &table{width: m.width, empty: "there are no services",
		columns: []column{{"SERVICE", 28}, {"PROTOCOL", 10}, {"UPSTREAM", 22}, {"NODES", 0}}}
	for _, s := range m.services {
		nodes := strings.Join(s.Nodes, ", ")
		if listing.Matches(m.filter, s.Name, s.Protocol, s.Upstream, nodes) {
			t.add(plain, s.Name, s.Protocol, s.Upstream, nodes)
		}
	}
	t.total = len(t.rows)
	return t
}
