// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// reply is an exit code or an HTTP status, with its text.
type reply struct {
	status int
	text   string
}

// success includes the exit code 1: an operator who reads that nothing matches takes it that nothing runs.
func (a reply) success() bool { return a.status == 0 || a.status == 1 || a.status/100 == 2 }

func (a reply) notOver() bool { return a.status == 3 || a.status == http.StatusServiceUnavailable }

// scope is what an order ends.
type scope int

const (
	wholePerson scope = iota
	oneSession
	oneConnection
	everybody
)

// statementOrder is a kind of order. It is prepared while the job's connection is open, and can be sent many times.
type statementOrder struct {
	name    string
	scope   scope
	prepare func(*round, *job) (send func() reply)
}

var statementOrders = []statementOrder{
	{"kill --subject", wholePerson, func(r *round, j *job) func() reply {
		return r.command("kill", "--subject", j.laptop.subject)
	}},
	{"kill SESSION", oneSession, func(r *round, j *job) func() reply {
		return r.command("kill", j.laptop.session)
	}},
	{"kill --connection", oneConnection, func(r *round, j *job) func() reply {
		return r.command("kill", "--connection", r.connectionID(j))
	}},
	{"lock", wholePerson, func(r *round, j *job) func() reply {
		return r.command("lock", "--subject", j.laptop.subject, "--reason", "left")
	}},
	{"webhook", wholePerson, func(r *round, j *job) func() reply {
		return r.request(http.MethodPost, api.PathKill, fmt.Sprintf(`{"subject":%q}`, j.laptop.subject))
	}},
	{"SCIM", wholePerson, (*round).deactivation},
	{"logout", oneSession, (*round).logout},
}

func (r *round) command(args ...string) func() reply {
	return func() reply {
		res := r.front.Curfew(r.t, args...)
		return reply{res.Code, res.Stdout + res.Stderr}
	}
}

func (r *round) request(method, path, body string) func() reply {
	return func() reply {
		status, text := r.front.Do(r.t, harness.Request{Method: method, Path: path, ContentType: "application/json",
			Body: body, Token: bearerToken})
		return reply{status, text}
	}
}

func (r *round) deactivation(j *job) func() reply {
	const (
		users = api.PathSCIM + "hr/Users"
		user  = `{"userName":%[1]q,"externalId":%[1]q,"active":%t}`
	)

	var created struct{ ID string }
	got := r.request(http.MethodPost, users, fmt.Sprintf(user, j.laptop.subject, true))()
	if err := json.Unmarshal([]byte(got.text), &created); err != nil || !got.success() {
		r.t.Fatalf("SCIM creates no user: %+v", got)
	}
	return r.request(http.MethodPut, users+"/"+created.ID, fmt.Sprintf(user, j.laptop.subject, false))
}

// logout can be sent only once, because it wipes the key. As its hint says, an operator then takes over.
func (r *round) logout(j *job) func() reply {
	sent := false
	return func() reply {
		if sent {
			return r.command("kill", j.laptop.session)()
		}
		sent = true

		res := j.laptop.Curfew(r.t, "logout")
		return reply{res.Code, res.Stdout + res.Stderr}
	}
}
