// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kills

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

var tableSize = flag.Int("sessions", 1_000_000, "sessions in the larger table of BenchmarkKillOne")

func addressOf(user int) string { return fmt.Sprintf("user%d@example.com", user) }

// BenchmarkKillOne compares the kill of one person, by address, at an agent with a thousand people and at one with a
// million. The agents take turns.
func BenchmarkKillOne(b *testing.B) {
	small, large := newRig(b), newRig(b)
	small.people, large.people = true, true
	small.seed(1000, false)
	large.seed(*tableSize, false)
	took := map[*rig][]time.Duration{}
	for user := range 101 {
		for _, r := range []*rig{small, large} {
			client, began := control.NewClient(r.agent.Socket), time.Now()
			result, err := client.Kill(b.Context(), api.KillRequest{Subject: addressOf(user)})
			if err != nil || len(result.Sessions) != 1 {
				b.Fatalf("%+v, %v", result, err)
			}
			took[r] = append(took[r], time.Since(began))
		}
	}
	b.ReportMetric(0, "ns/op") // not useful
	b.ReportMetric(medianMS(took[small]), "ms-small")
	b.ReportMetric(medianMS(took[large]), "ms-large")
	b.ReportMetric(medianMS(took[large])/medianMS(took[small]), "ratio")
}

// BenchmarkKillAll measures how long "curfew kill --all" takes to return. Each session has a user of its own.
func BenchmarkKillAll(b *testing.B) {
	for _, kind := range []string{"created", "signed-in"} {
		b.Run(kind, func(b *testing.B) {
			r := newRig(b)
			r.people = kind == "signed-in"
			var took []time.Duration
			for b.Loop() {
				r.seed(many, false)
				took = append(took, r.killAll())
			}
			b.ReportMetric(0, "ns/op") // not useful
			b.ReportMetric(medianMS(took), "ms")
			b.ReportMetric(ms(slices.Max(took)), "ms-worst")
		})
	}
}

func (r *rig) killAll() time.Duration {
	r.Helper()
	cmd := r.agent.Operator().Command(r, "kill", "--all", "-o", "json")
	began := time.Now()
	out, err := cmd.Output()
	took := time.Since(began)
	var result api.KillResult
	err = errors.Join(err, json.Unmarshal(out, &result))
	if err != nil || len(result.Sessions) != many || result.Unrecorded != "" {
		r.Fatalf("%d sessions have ended: %v %s", len(result.Sessions), err, result.Unrecorded)
	}
	return took
}

func medianMS(list []time.Duration) float64 {
	return ms(slices.Sorted(slices.Values(list))[len(list)/2])
}
