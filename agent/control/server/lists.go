// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
)

// part is the beginning of a list. The length of the whole list is in a header of the answer.
type part struct {
	items any
	total int
}

// sessions lists the live sessions, newest first. Parameters:
//
//	all=true   also sessions that ended recently
//	subject=   only those of a subject
//	filter=    only those with a text in their user, groups, services or addresses
//	sort=left  those that end soonest first
//	limit=     at most so many
func (s *Server) sessions(r *http.Request) (any, error) {
	l, err := sessionListOf(r)
	if err != nil {
		return nil, err
	}
	list, total := s.cfg.View.List(l)
	return part{orEmpty(list), total}, nil
}

func sessionListOf(r *http.Request) (session.List, error) {
	limit, limitErr := limitOf(r)
	all, allErr := parseSwitch("all", r.FormValue("all"))

	l := session.List{Ended: all, Subject: r.FormValue("subject"), Text: filterText(r.FormValue("filter")),
		Soonest: r.FormValue("sort") == control.SortByLeft, Limit: limit}
	return l, cmp.Or(limitErr, allErr)
}

// filterText returns a filter in lower case, and without the spaces that pasting or a phone's keyboard adds.
func filterText(typed string) string { return strings.ToLower(strings.TrimSpace(typed)) }

// limitOf returns the parameter limit of a request, or 0 if there is none.
func limitOf(r *http.Request) (int, error) {
	text := r.FormValue("limit")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, badRequest("limit: expected a number greater than zero", "")
	}
	return n, nil
}
