// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Kill is a kill or a lock with its result.
type Kill struct {
	Request api.KillRequest
	Result  api.KillResult

	Local   bool   // it was made without the agent
	Verbose bool   // the details also name the programs that have ended
	Repeat  string // as in VerdictText, but with neither --local nor a lock
}

// Report puts the kill into words.
func (k Kill) Report() Report {
	res := k.Result
	processes := OfProcesses(res)

	var r Report
	if res.Noted {
		r.Details = append(r.Details,
			"left a note for the agent, which will terminate matching sessions that have no connection on this "+
				"host when it's running again")
	}
	r.addStatements(res)
	r.addProcesses(processes, k.Verbose || res.DryRun)
	r.addPassed(res.Nodes)

	r.Unseen = k.unseen()
	r.Warnings = slices.Concat(k.namesakes(), finishedStatements(res), k.waysBack(), processes.Notes(maxListed))

	verdict := adviseClearing(res.Judged(k.Request), res)
	if verdict.MatchedNobody() {
		r.warnOf(verdict)
		r.Level = Bad
		r.Verdict = sentences(k.nobody(), k.spellingHint())
		return r
	}

	// The warning of a lock already lists similar names.
	if verdict.Failed() && len(res.Near) > 0 && res.Lock == nil {
		r.Warnings = append(r.Warnings, "no known user has this name; did you mean: "+strings.Join(res.Near, ", "))
	}
	r.conclude(verdict, k.words(verdict))

	if r.Level == Good && (k.Local || (k.FoundNothing() && !res.AllClear)) {
		r.Level = Warn
	}
	return r
}

// ReportWithLock is Report for a view that does not describe the lock itself.
func (k Kill) ReportWithLock() Report {
	r := k.Report()
	if l := k.Result.Lock; l != nil {
		r.Details = slices.Insert(r.Details, 0, "locked "+l.Target())
	}
	return r
}

// FoundNothing reports whether the kill neither ended nor locked anything.
func (k Kill) FoundNothing() bool {
	res := k.Result
	return !res.Matched() && !res.Noted && res.Lock == nil && res.Failure == ""
}

// Missed reports whether the exit code is 1: the kill matched nobody, created no lock, and had no other failure.
func (k Kill) Missed() bool {
	verdict := k.Result.Judged(k.Request)
	return k.Result.Missed() && (verdict.Over || verdict.MatchedNobody())
}

// nobody says that the request matched nobody. A lock comes first, because it stays until someone lifts it.
func (k Kill) nobody() string {
	onlyMember := OnOnlyMember(k.Result.OnlyMember)
	switch {
	case k.Result.Lock != nil:
		return "The lock was created, but it didn't match anyone" + onlyMember
	case k.Request.Connection != 0:
		return "No live connection matches" + onlyMember
	}
	return "No live session matches" + onlyMember
}

// spellingHint returns the advice after a request that matched nobody, or "" if there is none.
func (k Kill) spellingHint() string {
	req := k.Request
	switch {
	case len(k.Result.Near) > 0:
		return "did you mean: " + strings.Join(k.Result.Near, ", ")
	case req.DryRun:
		return "a dry run only matches live sessions"
	case req.Service != "" || req.Node != "" || req.Where != "": // the name may well be right
		return "a kill by service, node, or expression has to match a live session"
	case req.Group != "":
		return "check the spelling of the group, which is case-sensitive"
	case req.Subject != "":
		return "check the spelling of the name"
	}
	return ""
}

// The words with which the verdict on a failure begins.
const (
	AccessDoubt     = "Access may not be fully terminated"
	DryRunDoubt     = "The dry run is incomplete"
	DrillDoubt      = "The drill is incomplete"
	RemovalDoubt    = "The removal is incomplete"
	SignOutDoubt    = "The sign-out is incomplete"
	RevocationDoubt = "The revocation is incomplete"
	UnlockDoubt     = "The unlock is incomplete"
)

func doubtOf(req api.KillRequest) string {
	switch {
	case req.DryRun:
		return DryRunDoubt
	case req.EndsWholeAccess():
		return AccessDoubt
	}
	return "The kill is incomplete"
}

func (k Kill) words(verdict api.Verdict) VerdictText {
	req := k.Request
	res := k.Result
	req.Lock = req.Lock || res.Lock != nil // also if it wasn't asked for
	if k.Local {
		res.People = peopleOfConnections(res)
		res.PeopleCount = len(res.People)
	}
	ended, endedAny := describeEnded(res, 0, forPeople(res)+k.where())

	w := VerdictText{Done: capitalize(ended), Doubt: doubtOf(req), Repeat: k.Repeat}
	if len(res.People) > 0 {
		w.People = namePeople(res)
	}
	if endedAny {
		w.Partial = ended
	}

	switch {
	case k.FoundNothing():
		return k.wordsForNothing(w, verdict)

	case res.DryRun:
		w.Partial = describeForecast(req, res)
		w.Done = "Dry run: " + w.Partial
		w.After = "Nothing was terminated."

	case k.Local:
		w.After = "Access may continue elsewhere, and statements may still be running. " +
			strings.TrimSuffix("Once an agent responds, run a normal kill: "+k.Repeat, ": ")

	case req.Connection != 0:
		w.After = "The session is still live."

	case res.Lock != nil && res.Unmatched:
		w.Done = k.nobody()

	case req.EndsWholeAccess():
		proven, _ := describeEnded(res, 0, k.where())
		return claimOver(w, proven, verdict)

	case req.SpareProcesses:
		w.After = "Jobs on SSH hosts keep running."

	case req.Session != "":
		w.After = "The user's other sessions aren't affected."

	default:
		w.After = "Sessions that don't match aren't affected."
	}
	return w
}

// wordsForNothing is mostly for the repeat of a kill. A statement that is no longer listed was not always undone.
func (k Kill) wordsForNothing(w VerdictText, verdict api.Verdict) VerdictText {
	const mayHaveCommitted = "A statement that finished on its own may have committed."
	const mayBeForgotten = "However, an earlier statement may still be running, " +
		"because a node gave up on one or lost its list in a crash within the last week. " +
		"Look for it on the database server."

	res := k.Result
	onlyMember := OnOnlyMember(res.OnlyMember)
	scope := forPeople(res) + onlyMember

	switch {
	case k.Request.Connection != 0:
		w.Done = k.nobody()
		w.Partial = "no live connection matches on the nodes that responded"
		return w

	case res.StatementsForgotten && k.Request.EndsWholeAccess():
		w.After = mayBeForgotten
		w = claimOver(w, "no live sessions"+onlyMember, verdict)

	case res.StatementsForgotten:
		w.Done = "That session" + scope + " had already ended"
		w.After = mayBeForgotten

	case !res.AllClear:
		w.Done = "No live session matches" + scope

	case k.Request.EndsWholeAccess():
		w.After = mayHaveCommitted
		w = claimOver(w, "no live sessions or running statements"+onlyMember, verdict)

	default:
		w.Done = "That session had already ended, and no statements are running" + scope
		w.After = mayHaveCommitted
	}

	w.Partial = "no live session matches on the nodes that responded"
	return w
}

func (k Kill) where() string {
	if k.Local {
		return " on this host"
	}
	return where(k.Result)
}
