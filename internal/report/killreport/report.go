// SPDX-License-Identifier: Apache-2.0

// Package killreport puts the result of an order into words. The command line, curfew top and the dashboard all show
// these words. Whether an order has succeeded is decided by api.Judge, and not here.
// The hint for each kind of problem is in agent/api/problemkind.go.
//
//	report.go      the verdict's sentence, for any order
//	kill.go        what a kill or a lock has covered
//	exceptions.go  the words for a kill without a failure, after which something may go on
//	people.go      whose access it is about
//	revocation.go  the same for grants, and for unlocks
//	ended.go       the counts of what has ended
//	details.go     the statements, processes and nodes that need attention
//	warnings.go    how people may still have access
//	response.go    the HTTP response for a verdict that isn't over
//	unseen.go      what Curfew cannot see
//
// The texts have names from strangers, and are not cleaned for terminals. A command always ends its text.
package killreport

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Level gives a verdict its colour.
type Level string

// Values of Report.Level.
const (
	Good Level = "good"
	Warn Level = "warn" // nothing has failed, but there is more to read or to do
	Bad  Level = "bad"  // the order has failed: exit code 3
)

// Report has all that people must read about an order. No field repeats another.
type Report struct {
	Level   Level  `json:"level"`
	Verdict string `json:"verdict"` // one line

	Details  []string `json:"details,omitempty"`
	Unseen   string   `json:"unseen,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	Hints    []string `json:"hints,omitempty"` // for the failures whose hint is not in the verdict
}

// VerdictText has the parts of a verdict that depend on the kind of order.
type VerdictText struct {
	Done  string // what a successful order has done, without a full stop
	After string // a further sentence after a success, or empty

	Doubt   string // begins the verdict on a failure
	Partial string // what the order has done despite a failure, or empty
	People  string // whose access a failure is about, or empty
	// Repeat is the command that repeats the order. It is empty for views that have no command line.
	Repeat string
}

const (
	// maxListed limits the lines of one kind. JSON has more.
	maxListed = 20
	// maxFailures limits the failures in the verdict's line. The others stand among the details.
	maxFailures = 3
)

// Of returns the report of an order that ends no session by itself, such as a removal. Running has the statements that
// may still run.
func Of(v api.Verdict, w VerdictText, running ...api.RunningStatement) Report {
	var r Report
	r.addRunning(running)
	r.conclude(adviseClearing(v, api.KillResult{Running: running}), w)
	return r
}

// OfError returns the verdict on an order that has no result, because the agent was not reached or has refused it.
func OfError(doubt, message, hint string) string {
	return sentences(doubt+": "+strings.TrimSuffix(message, "."), hint)
}

// sentences joins two texts. The second one can be empty. It gets no full stop if that could become part of a command.
func sentences(first, second string) string {
	if second == "" {
		return first + "."
	}

	second = capitalize(second)
	if !endsInWords().MatchString(second) || strings.Contains(second, ": ") {
		return first + ". " + second
	}
	return first + ". " + second + "."
}

var endsInWords = lazy.Regexp(` \pL+$`)

// conclude adds the problems of a verdict, and then writes the verdict's line. It must come after all other warnings.
func (r *Report) conclude(v api.Verdict, w VerdictText) {
	for _, p := range v.Warnings() {
		r.Warnings = append(r.Warnings, strings.TrimSuffix(p.Text+"; "+p.Hint, "; "))
	}

	if v.Failed() {
		r.fail(v.Failures(), w)
		return
	}

	r.Level = Good
	r.Verdict = w.Done
	if n := len(r.Warnings); n > 0 {
		r.Level = Warn
		r.Verdict += ", with " + listing.Count(n, "warning")
	}
	r.Verdict = sentences(r.Verdict, w.After)
}

// fail says what is left, and what to do about the worst of it.
func (r *Report) fail(failures []api.OrderProblem, w VerdictText) {
	if w.Partial != "" {
		r.Details = slices.Insert(r.Details, 0, w.Partial)
	}

	var texts, hints []string
	for _, p := range failures {
		texts = append(texts, p.Text)
		if !slices.Contains(hints, p.Hint) {
			hints = append(hints, p.Hint)
		}
	}
	r.Hints = append(r.Hints, hints[1:]...)

	if len(texts) > maxFailures {
		r.Details = append(r.Details, texts[maxFailures:]...)
		texts = append(texts[:maxFailures], listing.Count(len(texts)-maxFailures, "further failure"))
	}
	if n := len(r.Warnings); n > 0 {
		texts = append(texts, "also "+listing.Count(n, "warning"))
	}

	next := hints[0]
	if w.Repeat != "" && advisesRepeat().MatchString(next) {
		next += ": " + w.Repeat
	}

	message := strings.Join(texts, "; ")
	if w.People != "" {
		message = strings.TrimSuffix(message, ".") + ". This is about " + w.People
	}

	r.Level = Bad
	r.Verdict = OfError(w.Doubt, message, next)
}

// advisesRepeat matches a hint whose last step is the order itself. Agents do not know the command line.
var advisesRepeat = lazy.Regexp("(" + phrase.RepeatKill + "|" + phrase.RepeatRevocation + "|" + phrase.RepeatDrill + ")$")

// capitalize is only for Curfew's own words: a name must keep its letter case.
func capitalize(text string) string {
	if text == "" || text[0] < 'a' || text[0] > 'z' {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
