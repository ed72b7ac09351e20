// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
)

// maxResults is the size of a page, unless the client asks for less.
const maxResults = 1000

// resource is a user or a group in an answer.
type resource struct {
	Schemas     []string `json:"schemas"`
	ID          string   `json:"id"`
	ExternalID  string   `json:"externalId,omitempty"`
	UserName    string   `json:"userName,omitempty"`
	DisplayName string   `json:"displayName,omitempty"`
	Name        struct {
		Given  string `json:"givenName,omitempty"`
		Family string `json:"familyName,omitempty"`
	} `json:"name,omitzero"`
	Emails []directory.Email `json:"emails,omitempty"`
	Active *bool             `json:"active,omitempty"`
	Meta   struct {
		ResourceType directory.Kind `json:"resourceType"`
		Location     string         `json:"location"`
		Created      time.Time      `json:"created,omitzero"`
		LastModified time.Time      `json:"lastModified,omitzero"`
	} `json:"meta"`
}

func (p *Provisioner) describe(req *http.Request, r *directory.Record) *resource {
	out := &resource{Schemas: []string{schemaCore + string(r.Kind)}, ID: r.ID, ExternalID: r.ExternalID}
	at := url.URL{Scheme: "https", Host: req.Host, Path: api.PathSCIM + p.Name + "/" + string(r.Kind) + "s/" + r.ID}
	out.Meta.ResourceType, out.Meta.Location = r.Kind, at.String()
	if r.Version != 0 {
		out.Meta.Created, out.Meta.LastModified = timeOf(r.Created), timeOf(r.Version)
	}
	if r.Kind == directory.Group {
		out.DisplayName = r.Name
		return out
	}
	out.UserName, out.Active = label(r), new(p.isActive(r)) // userName is required
	out.DisplayName, out.Emails = r.Profile.DisplayName, r.Profile.Emails
	out.Name.Given, out.Name.Family = r.Profile.GivenName, r.Profile.FamilyName
	return out
}

func timeOf(nanoseconds int64) time.Time {
	return time.Unix(0, nanoseconds).UTC().Truncate(time.Millisecond)
}

// valuesOf returns the attributes of a record for filters.
func (p *Provisioner) valuesOf(r *directory.Record) values {
	return func(attribute string) (list []any) {
		switch attribute {
		case "id":
			return []any{r.ID}
		case nameAttribute(r.Kind):
			return []any{r.Name}
		case "externalid":
			return []any{r.ExternalID}
		case "active":
			return []any{p.isActive(r)}
		case "displayname":
			return []any{r.Profile.DisplayName}
		case "name.givenname":
			return []any{r.Profile.GivenName}
		case "name.familyname":
			return []any{r.Profile.FamilyName}
		case "meta.created":
			return []any{timeOf(r.Created)}
		case "meta.lastmodified":
			return []any{timeOf(r.Version)}
		}
		for _, e := range r.Profile.Emails {
			if sub, ok := strings.CutPrefix(attribute, "emails."); ok {
				list = append(list, valuesOfEmail(e)(sub)...)
			} else if attribute == "emails" {
				list = append(list, valuesOfEmail(e))
			}
		}
		return list
	}
}

func valuesOfEmail(e directory.Email) values {
	return func(attribute string) []any {
		switch attribute {
		case "value":
			return []any{e.Value}
		case "type":
			return []any{e.Type}
		case "primary":
			return []any{e.Primary}
		}
		return nil
	}
}

// nameAttribute returns the attribute that Record.Name holds.
func nameAttribute(kind directory.Kind) string {
	if kind == directory.Group {
		return "displayname"
	}
	return "username"
}

func (p *Provisioner) get(kind directory.Kind) handler {
	return func(req *http.Request) (int, any, error) {
		if err := p.records.CatchUp(req.Context(), p.Name); err != nil {
			return 0, nil, err
		}
		r, err := p.lookUp(p.key(kind, req.PathValue("id")))
		return http.StatusOK, p.describe(req, &r), err
	}
}

// find serves a query: RFC 7644, section 3.4.2.
func (p *Provisioner) find(kind directory.Kind) handler {
	return func(req *http.Request) (int, any, error) {
		f, start, count, err := parseQuery(req.URL.RawQuery)
		if err == nil {
			err = p.records.CatchUp(req.Context(), p.Name)
		}
		if err != nil {
			return 0, nil, err
		}
		page, total := []any{}, 0
		for _, r := range p.candidates(kind, f) {
			if r.Deleted || !f.matches(p.valuesOf(r)) {
				continue
			}
			if total++; total >= start && len(page) < count {
				page = append(page, p.describe(req, r))
			}
		}
		return http.StatusOK, listOf(page, start, total), nil
	}
}

// parseQuery returns the filter and the page that a client asks for. start counts from 1.
func parseQuery(raw string) (f filter, start, count int, _ error) {
	query, err := url.ParseQuery(raw) // a filter that is left out would match everybody
	if err != nil {
		return f, 0, 0, badRequest("invalidFilter", "the query isn't URL-encoded")
	}
	if len(query["filter"]) > 1 {
		return f, 0, 0, badRequest("invalidFilter", "the filter is given more than once")
	}
	start, count = 1, maxResults
	for name, to := range map[string]*int{"startIndex": &start, "count": &count} {
		if text := query.Get(name); text != "" {
			if *to, err = strconv.Atoi(text); err != nil {
				return f, 0, 0, badRequest("invalidValue", "%s is not a number", name)
			}
		}
	}
	if f, err = parseFilter(query.Get("filter")); err == nil && f.uses("members") {
		err = badRequest("invalidFilter", "group members aren't stored")
	}
	return f, max(start, 1), min(count, maxResults), err
}

// candidates returns the records that can match a filter. Usual look-ups need no pass over all records.
func (p *Provisioner) candidates(kind directory.Kind, f filter) []*directory.Record {
	if ids := f.allowed("id"); len(ids) == 1 {
		if r, err := p.lookUp(p.key(kind, ids[0])); err == nil {
			return []*directory.Record{&r}
		}
		return nil
	}
	if names := f.allowed(nameAttribute(kind)); len(names) == 1 {
		return p.records.Find(p.Name, kind, directory.Name, names[0])
	}
	if ids := f.allowed("externalid"); len(ids) == 1 {
		return p.records.Find(p.Name, kind, directory.ExternalID, ids[0])
	}
	return p.records.All(p.Name, kind)
}

func listOf(page []any, start, total int) object {
	return object{"schemas": []string{schemaList}, "totalResults": total, "startIndex": start,
		"itemsPerPage": len(page), "Resources": page}
}
