// SPDX-License-Identifier: Apache-2.0

package metrics

import "github.com/prometheus/client_golang/prometheus"

// labelled is a collector for numbers with one label. It reads them when the metrics are scraped.
type labelled struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func() map[string]uint64
}

func (l *labelled) Describe(ch chan<- *prometheus.Desc) { ch <- l.desc }

func (l *labelled) Collect(ch chan<- prometheus.Metric) {
	if l.read == nil {
		return
	}
	for label, n := range l.read() {
		ch <- prometheus.MustNewConstMetric(l.desc, l.kind, float64(n), label)
	}
}
