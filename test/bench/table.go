// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// metric is a row of the table, with its goal.
type metric struct {
	name     string
	peersRow string  // the metric that has the values of the peers; empty: this one
	more     bool    // larger values are better
	goal     float64 // ratio to the better peer: a maximum, or a minimum if more is true; 0: no goal
	most     float64 // maximum of the value itself; 0: none
}

// results has the values of all rounds, by subject and metric.
type results map[string]map[string][]float64

func (r results) add(subject, metric string, v float64) {
	if r[subject] == nil {
		r[subject] = make(map[string][]float64)
	}
	r[subject][metric] = append(r[subject][metric], v)
}

// of returns the values of a subject in a row, one for each round.
func (r results) of(s subject, m metric) []float64 {
	if s.ours {
		return r[s.name][m.name]
	}
	return r[s.name][cmp.Or(m.peersRow, m.name)]
}

// ratios returns each round's ratio of curfew to the peer with the better median. It returns nil if either is missing.
func (r results) ratios(subjects []subject, m metric) (ratios []float64) {
	var best []float64
	for _, s := range subjects {
		if v := r.of(s, m); !s.ours && v != nil && (best == nil || m.more == (median(v) > median(best))) {
			best = v
		}
	}
	return divide(r[curfew][m.name], best)
}

// divide returns the ratio of each round that both lists have.
func divide(ours, theirs []float64) (ratios []float64) {
	for round := range min(len(ours), len(theirs)) {
		if ours[round] == theirs[round] { // both can be zero
			ratios = append(ratios, 1)
		} else {
			ratios = append(ratios, ours[round]/theirs[round])
		}
	}
	return ratios
}

func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// printTables prints a table for each load.
func printTables(w io.Writer, loads []load, subjects []subject, r results) {
	fmt.Fprintln(w, method)
	for _, l := range loads {
		columns := slices.DeleteFunc(slices.Clone(subjects), func(s subject) bool { return r.of(s, l.metrics[0]) == nil })
		if !slices.ContainsFunc(columns, func(s subject) bool { return r[s.name][l.metrics[0].name] != nil }) {
			continue // none of its subjects was chosen
		}
		fmt.Fprintf(w, "\n%s: %s.\n", l.name, l.about)
		tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
		fmt.Fprintf(tw, "\t%s\t\tgoal\t\n", strings.Join(namesOf(columns), "\t"))
		for _, m := range l.metrics {
			fmt.Fprintln(tw, strings.Join(append(r.row(columns, m), r.toOtherBuild(m)), "\t"))
		}
		tw.Flush()
	}
}

// row returns the cells of a row: the name, the median of each subject, the ratio with its spread, and the goal. A goal
// for the value itself has the spread of the value.
func (r results) row(subjects []subject, m metric) []string {
	cells := []string{m.name}
	for _, s := range subjects {
		cells = append(cells, figure(median(r.of(s, m))))
	}
	if ours := r[curfew][m.name]; m.most != 0 && ours != nil {
		return append(cells, spread(ours), verdict(median(ours), m.most, false))
	}
	if ratios := r.ratios(subjects, m); ratios != nil {
		return append(cells, describeRatios(ratios), verdict(median(ratios), m.goal, m.more))
	}
	return append(cells, "", "")
}

// toOtherBuild returns the last cell of a row. It is empty without another build.
func (r results) toOtherBuild(m metric) string {
	ratios := divide(r[curfew][m.name], r[otherBuild][m.name])
	if ratios == nil {
		return ""
	}
	return describeRatios(ratios) + " to the other build"
}

func describeRatios(v []float64) string { return fmt.Sprintf("ratio %.2f %s", median(v), spread(v)) }

// figure formats a value with three significant digits, and without an exponent.
func figure(v float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64) // it is a number
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

func spread(v []float64) string { return fmt.Sprintf("(%.2f to %.2f)", slices.Min(v), slices.Max(v)) }

// verdict says whether a value meets a goal. The goal is a minimum if more is true, and 0 is no goal.
func verdict(v, goal float64, more bool) string {
	if goal == 0 {
		return ""
	}
	limit, met := "at most", v <= goal
	if more {
		limit, met = "at least", v >= goal
	}
	if met {
		return fmt.Sprintf("%s %g: met", limit, goal)
	}
	return fmt.Sprintf("%s %g: MISSED", limit, goal)
}
