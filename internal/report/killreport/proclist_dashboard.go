// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// The types of this file are answers for the dashboard. Each is the type of package api with the same name, plus the
// texts about its processes. The added fields are no part of the API.

// KillResult is a dry run, with the texts for the dialog of a kill.
type KillResult struct {
	api.KillResult
	Forecast string   `json:"process_forecast,omitempty"` // stands above the lines
	Lines    []string `json:"process_lines,omitempty"`
	Notes    []string `json:"process_notes,omitempty"`
}

// DescribeDryRun adds the texts to the result of a dry run.
func DescribeDryRun(res api.KillResult) KillResult {
	r := OfProcesses(res)
	described := KillResult{KillResult: res, Lines: r.Lines(maxNamed), Notes: r.Notes(maxNamed)}
	if counts := r.counts(); counts != "" {
		described.Forecast = "Processes started over SSH: " + counts + "."
	}
	return described
}

// ProcessList is a list of processes, with a sentence for each element of Revoked.
type ProcessList struct {
	api.ProcessList
	Notes []string `json:"process_notes,omitempty"`
}

// DescribeList adds the sentences to a list.
func DescribeList(list api.ProcessList) ProcessList {
	return ProcessList{list, describeFirst(list.Revoked, len(list.Revoked), describeRevoked)}
}

// AuditPage is a page of a search in the audit trail.
type AuditPage struct {
	Records []AuditRecord `json:"records"`
	api.SearchStatus
}

// AuditRecord is a record, with one line about its processes.
type AuditRecord struct {
	api.AuditRecord
	Summary string `json:"process_summary,omitempty"`
}

// DescribePage adds the line to each record that has processes.
func DescribePage(page api.AuditPage) AuditPage {
	records := make([]AuditRecord, len(page.Records))
	for i, record := range page.Records {
		records[i].AuditRecord = record
		if p := record.Processes; p != nil {
			records[i].Summary = ProcessReport{Counts: p.ProcessCounts, List: p.List, Survivors: p.Survivors}.oneLine()
		}
	}
	return AuditPage{records, page.SearchStatus}
}

// oneLine joins the counts, the lines and the notes.
func (r ProcessReport) oneLine() string {
	first := r.counts()
	if lines := r.Lines(maxNamed); len(lines) > 0 {
		first += " (" + strings.Join(lines, "; ") + ")"
	}

	parts := r.Notes(maxNamed)
	if first != "" {
		parts = slices.Insert(parts, 0, first)
	}
	return strings.Join(parts, "; ")
}
