// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

// isOlderAgent reports whether the error of a search means that the agent knows no pages.
func isOlderAgent(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == api.CodeNotFound
}

// isReleasedSearch reports whether earlier releases of the command could make a search.
func isReleasedSearch(q api.AuditSearch) bool {
	return q.Until.IsZero() && q.Limit > 0 && q.Limit <= api.MaxAuditRecords
}

// acceptCutAnswers sets More if a member of an earlier release has left out older records. A search that asks only for
// the newest records has never failed for that reason, and scripts rely on it.
func acceptCutAnswers(status *api.SearchStatus, q api.AuditSearch) {
	for i, n := range status.Notices {
		if n.Kind == api.NoticeOutdated && n.Incomplete {
			status.More = true
			status.Notices[i].Incomplete = !isReleasedSearch(q)
		}
	}
}

// recordsOfOlderAgent searches at an agent that sends only its newest records, and knows no end of a period.
func recordsOfOlderAgent(ctx context.Context, client *control.Client, q api.AuditSearch) (api.AuditPage, error) {
	asked := q.AuditQuery
	isKnownSearch := isReleasedSearch(q)
	if !isKnownSearch {
		asked.Limit = api.MaxAuditRecords
	}

	found, err := client.Audit(ctx, asked)
	if err != nil {
		return api.AuditPage{}, err
	}

	page := api.AuditPage{Records: found.Records, SearchStatus: api.SearchStatus{More: found.More, Silent: found.Silent}}
	if !q.Until.IsZero() {
		beginsLater := func(r api.AuditRecord) bool { return !cmp.Or(r.Repeats.Since, r.Time).Before(q.Until) }
		page.Records = slices.DeleteFunc(page.Records, beginsLater)
	}
	if q.Limit > 0 && len(page.Records) > q.Limit {
		page.Records = page.Records[len(page.Records)-q.Limit:]
		page.More = true
	}

	notice := api.SearchNotice{Kind: api.NoticeOutdated, Hint: "upgrade the agent",
		Text: "the agent runs an earlier release, which does not say whether the trails cover the whole period"}
	if found.More && !isKnownSearch {
		notice.Text = fmt.Sprintf("the agent runs an earlier release, which sends only its newest %d records at most: "+
			"older ones are missing", api.MaxAuditRecords)
		notice.Hint = "upgrade the agent, or search for one --subject or --service"
		notice.Incomplete = true
	}
	if !isKnownSearch {
		page.Notices = append(page.Notices, notice)
	}
	return page, nil
}
