// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/curfew-proxy/curfew/agent/api"
)

// drillCollector reports the newest drill. It has no values before the first one.
type drillCollector struct {
	passed, time *prometheus.Desc
	read         func() *api.LastDrill // may be nil
}

func newDrillCollector(read func() *api.LastDrill) *drillCollector {
	return &drillCollector{
		passed: prometheus.NewDesc(namespace+"_drill_passed",
			"1 if the last drill of the cluster has passed, 0 if it has failed.", nil, nil),
		time: prometheus.NewDesc(namespace+"_drill_timestamp_seconds",
			"When the last drill of the cluster began, in seconds since 1970.", nil, nil),
		read: read,
	}
}

func (d *drillCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- d.passed
	ch <- d.time
}

func (d *drillCollector) Collect(ch chan<- prometheus.Metric) {
	if d.read == nil {
		return
	}
	last := d.read()
	if last == nil {
		return
	}

	var passed float64
	if last.Passed {
		passed = 1
	}
	ch <- prometheus.MustNewConstMetric(d.passed, prometheus.GaugeValue, passed)
	ch <- prometheus.MustNewConstMetric(d.time, prometheus.GaugeValue, float64(last.Time.Unix()))
}
