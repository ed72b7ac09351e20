// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Question describes a connection to an engine.
type Question struct {
	Session session.Session // with its identity
	Service string
	Source  netip.AddrPort // of the client; requests have only its address
	Request *Request       // nil: the question is about a connection
	Account string         // of the server; empty if the service has none
}

// Request is an HTTP request to a web application.
type Request struct {
	Method string `json:"method"`
	Path   string `json:"path"`
}

// input is the document input of a policy: see docs/reference/policy.md. It also has empty texts and lists, so that rules about them are
// never undefined.
type input struct {
	Identity identity    `json:"identity"`
	Session  sessionPart `json:"session"`
	Service  string      `json:"service"`
	Source   string      `json:"source"`
	Time     time.Time   `json:"time,omitzero"`
	Node     string      `json:"node"`
	Account  string      `json:"account,omitempty"`
	Request  *Request    `json:"request,omitempty"`

	Connector *connector `json:"connector,omitempty"`
}

type connector struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels"`
}

type identity struct {
	Issuer   string    `json:"issuer"`
	Subject  string    `json:"subject"`
	Name     string    `json:"name"`
	Email    string    `json:"email"`
	Groups   []string  `json:"groups"`
	ACR      string    `json:"acr"`
	AMR      []string  `json:"amr"`
	AuthTime time.Time `json:"auth_time"`
}

type sessionPart struct {
	ID       string    `json:"id"`
	Method   string    `json:"method"`
	Created  time.Time `json:"created"`
	Deadline time.Time `json:"deadline,omitzero"`
}

func (es *Engines) input(q Question) input {
	in := newInput(q, es.node, es.clock.Wall())
	if name := servicename.Host(q.Service); name != "" && es.Labels != nil {
		labels, _ := es.Labels(name) // the rules refuse an unknown one
		in.Service, in.Connector = servicename.Plain(q.Service), &connector{name, map[string]string{}}
		maps.Copy(in.Connector.Labels, labels)
	}
	return in
}

func newInput(q Question, node string, now time.Time) input {
	id, s := q.Session.Identity, q.Session
	authTime := id.AuthTime
	if authTime.IsZero() {
		// Rego does not support the year 1. A rule that denies old sign-ins would be undefined, and would not deny.
		authTime = time.Unix(0, 0)
	}
	return input{
		Identity: identity{
			Issuer: id.Issuer, Subject: id.Subject, Name: id.Name, Email: id.Verified().Email, ACR: id.ACR,
			Groups: append([]string{}, id.Groups...), AMR: append([]string{}, id.AMR...), AuthTime: authTime.UTC(),
		},
		Session: sessionPart{ID: s.ID.String(), Method: s.Method, Created: s.Created.UTC(), Deadline: s.Deadline.UTC()},
		Service: q.Service,
		Source:  q.Source.Addr().Unmap().WithZone("").String(), // as in CEL
		Time:    now.UTC(),
		Node:    node,
		Account: q.Account,
		Request: q.Request,
	}
}

// body returns the body of the request.
func (in input) body() ([]byte, error) {
	b, err := json.Marshal(struct {
		Input input `json:"input"`
	}{in})
	if err != nil {
		return nil, fmt.Errorf("encode query: %w", err)
	}
	return b, nil
}

// key identifies requests that can share an answer: those with the same input, except for the time and the deadline.
type key [sha256.Size]byte

func (in input) key() (key, error) {
	in.Time, in.Session.Deadline = time.Time{}, time.Time{}
	b, err := in.body()
	return sha256.Sum256(b), err
}
