// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// labelled is a collector for numbers with one label. It reads them when the metrics are scraped.
type labelled struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func() map[string]uint64
}

func (l *labelled) Describe(ch chan<- *prometheus.Desc) { ch <- l.desc }

func (l *labelled) Collect(ch chan<- prometheus.Metric) {
	for label, n := range l.read() {
		ch <- prometheus.MustNewConstMetric(l.desc, l.kind, float64(n), label)
	}
}

// counted is a collector for a counter.Set. Its labels are the names of the parts, and then the event.
type counted struct {
	desc *prometheus.Desc
	set  *counter.Set
}

func (m *Metrics) export(set *counter.Set, name, help string, labels ...string) {
	add(m, &counted{prometheus.NewDesc(namespace+"_"+name, help, labels, nil), set})
}

func (c *counted) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

func (c *counted) Collect(ch chan<- prometheus.Metric) {
	for event, n := range c.set.All() {
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, float64(n), event)
	}
	for name, part := range c.set.Parts() {
		for event, n := range part.All() {
			ch <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, float64(n), name, event)
		}
	}
}
