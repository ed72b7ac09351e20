// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// position is the place of a result in the order of all results. No two results have the same.
type position struct {
	Time time.Time `json:"time"`
	Node string    `json:"node"`
	Line uint64    `json:"line"` // the number in the node's trail, or from firstUnwritten
}

// firstUnwritten is the first number for records that are in no file of this node.
const firstUnwritten = 1 << 62

func (p position) compare(q position) int {
	return cmp.Or(p.Time.Compare(q.Time), cmp.Compare(p.Node, q.Node), cmp.Compare(p.Line, q.Line))
}

// cursor says where a search goes on.
type cursor struct {
	Search string   `json:"search"` // names the snapshots
	Before position `json:"before"`
}

func (c cursor) String() string {
	text, _ := json.Marshal(c) // its time was read from JSON, or from the clock
	return base64.RawURLEncoding.EncodeToString(text)
}

func parseCursor(text string) (c cursor, err error) {
	const maxSearchID = 64

	decoded, err := base64.RawURLEncoding.DecodeString(text)
	isValid := err == nil && json.Unmarshal(decoded, &c) == nil && !c.Before.Time.IsZero()
	if !isValid || c.Search == "" || len(c.Search) > maxSearchID {
		return c, &api.Error{Code: api.CodeBadRequest, Message: "cursor: not a valid search cursor",
			Hint: "use the next field from the previous page, or omit the cursor"}
	}
	return c, nil
}

// result is a record or an access.
type result[T any] struct {
	At    position `json:"at"`
	Value T        `json:"value"`
	Size  int      `json:"size"` // about its length as JSON
}

// page collects the newest results before a position, in bounded memory. They can come in any order.
type page[T any] struct {
	limit, maxSize int
	before         position // zero on the first page

	results []result[T]
	size    int
	more    bool     // results before oldest were left out
	oldest  position // valid if more is true

	unreadable error // about one of the files that may have more results
	doubts     doubts
}

// wants reports whether a result at a position can belong to the page.
func (p *page[T]) wants(at position) bool {
	onLaterPage := p.more && at.compare(p.oldest) < 0
	return !p.isOnEarlierPage(at) && !onLaterPage
}

func (p *page[T]) isOnEarlierPage(at position) bool {
	return !p.before.Time.IsZero() && at.compare(p.before) >= 0
}

// wantsAnyOf reports whether a result with a time in a span can belong to the page.
func (p *page[T]) wantsAnyOf(s span) bool {
	onEarlierPages := !p.before.Time.IsZero() && s.first.After(p.before.Time)
	onLaterPages := p.more && s.last.Before(p.oldest.Time)
	return !onEarlierPages && !onLaterPages
}

func (p *page[T]) add(r result[T]) {
	if !p.wants(r.At) {
		return
	}

	p.results = append(p.results, r)
	p.size += r.Size
	if len(p.results) > p.limit+p.limit/4 || p.size > p.maxSize+p.maxSize/4 {
		p.trim()
	}
}

// endAt leaves the results before a position to later pages.
func (p *page[T]) endAt(oldest position) {
	if p.wants(oldest) {
		p.more = true
		p.oldest = oldest
	}
}

// trim sorts the results, the newest first, and drops those that do not fit. The first one always fits.
func (p *page[T]) trim() {
	slices.SortFunc(p.results, func(a, b result[T]) int { return b.At.compare(a.At) })

	p.size = 0
	for i, r := range p.results {
		isFull := i == p.limit || (i > 0 && p.size+r.Size > p.maxSize)
		if isFull {
			p.endAt(p.results[i-1].At)
		}
		if isFull || !p.wants(r.At) {
			p.results = slices.Delete(p.results, i, len(p.results))
			break
		}
		p.size += r.Size
	}
}

// span is a time from first to last, with both. The zero value is empty.
type span struct{ first, last time.Time }

// include extends the span to a time.
func (s *span) include(t time.Time) {
	if s.first.IsZero() || t.Before(s.first) {
		s.first = t
	}
	if t.After(s.last) {
		s.last = t
	}
}

// spanOfTimes returns the shortest span that has some times. It ignores zero times.
func spanOfTimes(times ...time.Time) (s span) {
	for _, t := range times {
		if !t.IsZero() {
			s.include(t)
		}
	}
	return s
}

// join returns the shortest span that has two others.
func (s span) join(other span) span { return spanOfTimes(s.first, s.last, other.first, other.last) }

// spanOf returns the time of a record. A sum covers the time from its first event to its last.
func spanOf(r *api.AuditRecord) span {
	return span{cmp.Or(r.Repeats.Since, r.Time), r.Time}
}

// overlaps reports whether the span has a time in the period of a search.
func (s span) overlaps(q *filter) bool {
	beginsLater := !q.Until.IsZero() && !s.first.Before(q.Until)
	return !s.first.IsZero() && !beginsLater && !s.last.Before(q.Since)
}

// surrounds reports whether the period of a search lies between the ends of the span, and has neither of them.
func (s span) surrounds(q *filter) bool {
	return s.first.Before(q.Since) && !q.Until.IsZero() && !s.last.Before(q.Until)
}
