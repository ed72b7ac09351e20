// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

const periodHelp = cli.SinceHelp + `
--until accepts the same formats and is exclusive. A date means 00:00 on that
day, so all of March 3 is --since 2026-03-03 --until 2026-03-04.`

// periodFlags are the values of --since and --until.
type periodFlags struct{ since, until string }

// completeSearch sets the period of a search, and checks its limit.
func (a *app) completeSearch(q *api.AuditSearch, period periodFlags) (err error) {
	if q.Limit < 0 {
		return cli.Usage("--limit %d: expected a positive number, or 0 for all", q.Limit)
	}

	q.Since, err = a.parseSince(period.since)
	if err != nil || period.until == "" {
		return err
	}

	q.Until, err = cli.Since(period.until, time.Now())
	if err != nil {
		return cli.Usage("--until %q: %w", period.until, err)
	}
	if !q.Until.After(q.Since) {
		empty := fmt.Errorf("the period is empty: --since is %s, and --until is %s",
			q.Since.Local().Format(time.DateTime), q.Until.Local().Format(time.DateTime))
		return cli.Usage("%w", cli.Hint(empty, "use an earlier --since; for a whole day, set --until to the next day"))
	}
	return nil
}

// pageFetcher returns a page, oldest result first. The limit of its search is that of all remaining pages, or 0.
type pageFetcher[T any] func(api.AuditSearch) ([]T, api.SearchStatus, error)

// searchView says how to print one kind of results.
type searchView[T any] struct {
	name   string // of the list in JSON and in messages
	header []string
	row    func(*T, auditedPeople) []string
	users  func(*T) []session.Identity
	csv    bool // the rows are for a spreadsheet

	people auditedPeople // of all pages; runSearch fills it
}

// pageSize returns a search with the limit of one page.
func pageSize(q api.AuditSearch) api.AuditSearch {
	const most = 6000

	if q.Limit == 0 || q.Limit > most {
		q.Limit = most
	}
	return q
}

// runSearch gets all pages of a search, and prints the results and what the search cannot know.
func runSearch[T any](ctx context.Context, a *app, q api.AuditSearch, fetch pageFetcher[T], view searchView[T]) error {
	var pages pageStack[T]
	defer pages.close()

	view.people = auditedPeople{}
	status, err := fetchPages(a, q, fetch, view, &pages)
	if err != nil {
		return err
	}
	if status.More && !a.JSON() {
		fmt.Fprintf(a.Err, "older %s also match; raise --limit to see more\n", view.name)
	}

	switch {
	case a.JSON():
		err = printPagesAsJSON(a.Out, view.name, &pages, status)
	case view.csv:
		err = printPagesAsCSV(a.Out, view, &pages)
	default:
		err = printPagesAsTable(a.Out, view, &pages)
	}
	if err != nil {
		return err
	}

	err = a.reportNotices(status)
	if !view.people.has(q.Subject) { // a kill with the same misspelt name can be all that was found
		a.suggestNames(ctx, q.Subject)
	}
	if pages.count == 0 && q.Session != "" {
		fmt.Fprintln(a.Err, "hint: --session takes a session ID; to search by user, use --subject", display.Clean(q.Session))
	}
	return err
}

// fetchPages asks for pages until it has the limit of q, or all results. It returns the status of the whole search.
func fetchPages[T any](a *app, q api.AuditSearch, fetch pageFetcher[T], view searchView[T],
	pages *pageStack[T]) (api.SearchStatus, error) {
	show, erase := a.progressLine()
	defer erase()

	var whole api.SearchStatus
	for limit := q.Limit; ; {
		show(fmt.Sprintf("searching: %d %s so far", pages.count, view.name))
		results, status, err := fetch(q)
		if err != nil {
			return whole, err
		}
		if err := pages.push(results); err != nil {
			return whole, err
		}
		for i := range results {
			view.people.add(view.users(&results[i])...)
		}

		whole.More = status.More
		whole.Silent = appendNew(whole.Silent, status.Silent)
		whole.Notices = appendNew(whole.Notices, status.Notices)
		if status.Next == "" || (limit > 0 && pages.count >= limit) {
			return whole, nil
		}

		q.Cursor = status.Next
		q.Limit = max(limit-pages.count, 0)
	}
}

func appendNew[T comparable](list, more []T) []T {
	for _, item := range more {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// progressLine returns functions that write and erase one line on standard error, if that is a terminal. No line may
// be shorter than the one before.
func (a *app) progressLine() (show func(string), erase func()) {
	isTerminal := false
	if f, ok := a.Err.(*os.File); ok {
		info, err := f.Stat()
		isTerminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	if !isTerminal {
		return func(string) {}, func() {}
	}

	width := 0
	show = func(line string) {
		width = len(line)
		fmt.Fprint(a.Err, "\r", line)
	}
	return show, func() { fmt.Fprint(a.Err, "\r", strings.Repeat(" ", width), "\r") }
}

// reportNotices prints what a search cannot know. It returns an error if a member has results that are missing.
func (a *app) reportNotices(status api.SearchStatus) error {
	var failure error
	if len(status.Silent) > 0 {
		failure = cli.Hint(fmt.Errorf("no response from %s, so their records are missing", strings.Join(status.Silent, ", ")),
			"run `curfew nodes` to see why")
	}

	for _, n := range status.Notices {
		switch {
		case n.Kind == api.NoticeSilent:
		case n.Incomplete && failure == nil:
			failure = cli.Hint(errors.New(display.Clean(n.Text)), "%s", display.Clean(n.Hint))
		default:
			a.Warnf("%s", n.Text)
			if n.Hint != "" {
				fmt.Fprintln(a.Err, "hint:", display.Clean(n.Hint))
			}
		}
	}
	return failure
}
