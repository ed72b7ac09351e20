// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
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
	limit, err := limitOf(r)
	if err != nil {
		return nil, err
	}
	list, total := s.cfg.View.List(session.List{Ended: r.FormValue("all") == "true", Subject: r.FormValue("subject"),
		Text: strings.ToLower(r.FormValue("filter")), Soonest: r.FormValue("sort") == SortByLeft, Limit: limit})
	return part{orEmpty(list), total}, nil
}

// connections lists the live connections, oldest first. Parameters:
//
//	session=, service=, subject=  only those of a session, a service or a subject
//	filter=                       only those with a text in their subject, session, service or source
//	sort=traffic                  those that have moved the most data first
//	limit=                        at most so many
func (s *Server) connections(r *http.Request) (any, error) {
	limit, err := limitOf(r)
	if err != nil {
		return nil, err
	}
	var of api.SessionInfo
	if prefix := r.FormValue("session"); prefix != "" {
		if of, err = s.find(prefix); err != nil {
			return nil, err
		}
	}
	service, subject, text := r.FormValue("service"), r.FormValue("subject"), strings.ToLower(r.FormValue("filter"))
	theirs := map[session.ID]bool{}
	if subject != "" {
		sessions, _ := s.cfg.View.List(session.List{Ended: true, InUse: true, Subject: subject})
		for _, info := range sessions {
			theirs[info.ID] = info.Identity.HasName(subject)
		}
	}
	list := slices.DeleteFunc(s.cfg.View.Connections(), func(c api.ConnectionInfo) bool {
		return !of.ID.IsZero() && c.Session != of.ID || service != "" && c.Service != service ||
			subject != "" && c.Subject != subject && !theirs[c.Session] ||
			text != "" && !strings.Contains(
				strings.ToLower(fmt.Sprintln(c.Subject, c.User, c.Session, c.Service, c.Source)), text)
	})
	order := oldestFirst
	if r.FormValue("sort") == SortByTraffic {
		order = busiestFirst
	}
	slices.SortFunc(list, order)
	total := len(list)
	if limit > 0 {
		list = list[:min(limit, total)]
	}
	return part{orEmpty(list), total}, nil
}

func oldestFirst(a, b api.ConnectionInfo) int {
	return cmp.Or(a.Opened.Compare(b.Opened), cmp.Compare(a.ID, b.ID))
}

func busiestFirst(a, b api.ConnectionInfo) int {
	return cmp.Or(cmp.Compare(b.BytesFromClient+b.BytesFromUpstream, a.BytesFromClient+a.BytesFromUpstream), oldestFirst(a, b))
}

// limitOf returns the parameter limit of a request, or 0 if there is none.
func limitOf(r *http.Request) (int, error) {
	text := r.FormValue("limit")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, badRequest("limit: want a number above zero", "")
	}
	return n, nil
}
