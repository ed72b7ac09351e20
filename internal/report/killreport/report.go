// SPDX-License-Identifier: Apache-2.0

// Package killreport describes the result of a kill or another termination request. The command line, curfew top, and
// the dashboard all show this text. The decision about whether a request succeeded belongs to api.Judge, and the hint
// for each kind of problem is in agent/api/problemkind.go.
//
//	report.go      the verdict line for any request
//	kill.go        what a kill or lock covered
//	exceptions.go  the wording for a successful kill that may have left something running
//	people.go      whose access was affected
//	revocation.go  the same for revocations and unlocks
//	ended.go       counts of what was terminated
//	details.go     statements, processes, and nodes that need attention
//	warnings.go    how users may still have access
//	response.go    the HTTP response for a failed verdict
//	unseen.go      what Curfew can't see
//
// The text includes untrusted names and isn't sanitized for terminals. A suggested command always comes last.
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
	Bad  Level = "bad"  // the request failed, or matched nobody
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
	People  string // whose access the verdict is about, or empty
	// Repeat is the command that repeats the order. It is empty for views that have no command line.
	Repeat string
}

// forPeople returns " for " and the people, or nothing if they aren't known.
func (w VerdictText) forPeople() string {
	if w.People == "" {
		return ""
	}
	return " for " + w.People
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

// warnOf adds the problems that don't make a verdict fail.
func (r *Report) warnOf(v api.Verdict) {
	for _, p := range v.Warnings() {
		r.Warnings = append(r.Warnings, strings.TrimSuffix(p.Text+"; "+p.Hint, "; "))
	}
}

// conclude adds the problems of a verdict, and then writes the verdict's line. It must come after all other warnings.
func (r *Report) conclude(v api.Verdict, w VerdictText) {
	r.warnOf(v)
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
	for _, hint := range hints[1:] {
		r.Hints = append(r.Hints, sayRunAgain(hint))
	}

	if len(texts) > maxFailures {
		r.Details = append(r.Details, texts[maxFailures:]...)
		texts = append(texts[:maxFailures], listing.Count(len(texts)-maxFailures, "more failure"))
	}
	if n := len(r.Warnings); n > 0 {
		texts = append(texts, "plus "+listing.Count(n, "warning"))
	}

	next := sayRunAgain(hints[0])
	if w.Repeat != "" && advisesRepeat().MatchString(hints[0]) {
		next += ": " + w.Repeat
	}
	if len(texts) == 1 {
		next = referBack(next, texts[0])
	}

	r.Level = Bad
	r.Verdict = OfError(w.Doubt+w.forPeople(), strings.Join(texts, "; "), next)
}

// referBack uses a pronoun in a hint about statements. The hint must directly follow the text that counts them.
func referBack(hint, text string) string {
	rest, ok := strings.CutPrefix(hint, "stop the statement ")
	switch {
	case !ok:
		return hint
	case strings.HasPrefix(text, "1 "):
		return "stop it " + rest
	}
	return "stop them " + rest
}

// sayRunAgain rewords the end of a hint that advisesRepeat matches. Agents must keep sending the released phrase.
func sayRunAgain(hint string) string {
	return advisesRepeat().ReplaceAllStringFunc(hint, func(step string) string {
		return "run" + strings.TrimPrefix(step, "repeat") + " again"
	})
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
