// SPDX-License-Identifier: Apache-2.0

package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// lateBody is a body that calls meanwhile before it ends.
type lateBody struct {
	io.Reader
	meanwhile func()
}

func (b lateBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err == io.EOF {
		b.meanwhile()
	}
	return n, err
}

// sendLate sends the request of a person with all roles, who has only the given ones when the body ends. Without any,
// the session has ended.
func sendLate(f *fake, pattern, body string, rolesLeft ...string) (status int) {
	s := newTest(Config{View: f, Actor: f, Locks: &refusals{}, Recorder: &refusals{}, Events: NewEvents(1), Log: discard()})
	roles := api.AdminRoles()
	method, path, _ := strings.Cut(pattern, " ")
	answer := httptest.NewRecorder()
	s.Remote(func(*http.Request) (api.Caller, error) {
		if roles == nil {
			return api.Caller{}, &api.Error{Code: api.CodeUnauthenticated}
		}
		return api.Caller{Name: "carol", Roles: roles}, nil
	}).ServeHTTP(answer, httptest.NewRequest(method, path, lateBody{strings.NewReader(body), func() { roles = rolesLeft }}))
	return answer.Code
}

func TestCallerIsCheckedAfterTheBodyHasArrived(t *testing.T) {
	for pattern, route := range newTest(Config{}).routeTable() {
		if route.role == "" || route.role == roleRoot {
			continue
		}
		t.Run(pattern, func(t *testing.T) {
			if status := sendLate(&fake{}, pattern, "{}"); status != http.StatusUnauthorized {
				t.Errorf("after the end of the session: status %d", status)
			}
			if status := sendLate(&fake{}, pattern, "{}", "another"); status != http.StatusForbidden {
				t.Errorf("after the loss of the role: status %d", status)
			}
		})
	}
}

func TestKillOfAllNeedsItsRoleAfterTheBodyHasArrived(t *testing.T) {
	f := &fake{}
	status := sendLate(f, "POST /v1/kill", `{"all": true}`, api.AdminKill)
	if status != http.StatusForbidden || len(f.killed) > 0 {
		t.Errorf("status %d, %d kills", status, len(f.killed))
	}
}
