// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/curfew-proxy/curfew/agent/api"
)

// drillGauges adds the metrics of the newest drill.
func (m *Metrics) drillGauges(src Source) {
	gauge := func(name, help string, value func(*api.LastDrill) float64) {
		add(m, &drillGauge{prometheus.NewDesc(namespace+"_"+name, help, nil, nil), src, value})
	}
	gauge("drill_passed", "1 if the cluster's last drill passed, 0 if it failed.",
		func(d *api.LastDrill) float64 {
			if d.Passed {
				return 1
			}
			return 0
		})
	gauge("drill_timestamp_seconds", "Start time of the cluster's last drill, in seconds since the Unix epoch.",
		func(d *api.LastDrill) float64 { return float64(d.Time.Unix()) })
}

// drillGauge is a collector for a number about the newest drill. It has no value before the first drill.
type drillGauge struct {
	desc  *prometheus.Desc
	src   Source
	value func(*api.LastDrill) float64
}

func (g *drillGauge) Describe(ch chan<- *prometheus.Desc) { ch <- g.desc }

func (g *drillGauge) Collect(ch chan<- prometheus.Metric) {
	if last := g.src.Drill(); last != nil {
		ch <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, g.value(last))
	}
}
