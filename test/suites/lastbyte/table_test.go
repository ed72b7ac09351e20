// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"fmt"
	"strings"
	"time"
)

// tableHead is the header of the table.
const tableHead = "| agent | end | legs | IP | rounds | MB sent before | bytes late | bytes leaked | last payload, ms | came late | client p50/p99/max, ms | upstream p50/p99/max, ms |\n" +
	"|---|---|---|---|---|---|---|---|---|---|---|---|\n"

// summary returns one row of the table for the results whose class keep accepts.
func summary(name string, all []result, keep func(class) bool) string {
	var sum result
	var client, upstream []time.Duration
	rounds := 0
	sum.newest = nothing
	for _, r := range all {
		if !keep(r.class) {
			continue
		}
		rounds++
		sum.sent += r.sent
		sum.late += r.late
		sum.leaked += r.leaked
		sum.attempts += r.attempts
		sum.newest = max(sum.newest, r.newest)
		client, upstream = append(client, r.client...), append(upstream, r.upstream...)
	}
	if rounds == 0 {
		return ""
	}
	return fmt.Sprintf("| %s | %d | %.1f | %d | %d | %+.3f | %d | %s | %s |\n", name, rounds, float64(sum.sent)/1e6,
		sum.late, sum.leaked, milliseconds(sum.newest), sum.attempts, spread(client), spread(upstream))
}

func spread(list []time.Duration) string {
	if len(list) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f / %.2f / %.2f", milliseconds(quantile(list, 0.5)), milliseconds(quantile(list, 0.99)), milliseconds(quantile(list, 1)))
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// table returns one row for each state and ending, and then one for each case.
func table(all []result) string {
	var b strings.Builder
	b.WriteString(tableHead)
	for _, s := range states {
		for _, e := range endings {
			b.WriteString(summary(fmt.Sprintf("%s | %s | all | all", s, e), all, func(c class) bool { return c.state == s && c.ending == e }))
		}
	}
	b.WriteString("\n" + tableHead)
	for _, s := range states {
		for _, e := range endings {
			for _, tr := range transports {
				for _, family := range families {
					want := class{s, e, tr, family}
					b.WriteString(summary(fmt.Sprintf("%s | %s | %s | %d", s, e, tr, family), all, func(c class) bool { return c == want }))
				}
			}
		}
	}
	return b.String()
}
