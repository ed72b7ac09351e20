// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

func TestRefusedRequestsAreOneSeries(t *testing.T) {
	r := newRig()
	refused := proxy.Refused{Service: "wiki", Session: &erin, Reason: session.ReasonDenied,
		Err: session.Refuse(session.ReasonDenied, errors.New("no"))}

	r.RequestRefused(refused, "GET", "/admin;jsessionid=SECRET")
	for i := range 100 {
		long := fmt.Sprint(i, strings.Repeat("x", 9000))
		refused.Source = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 1)
		r.RequestRefused(refused, long, "/"+long)
	}
	r.Flush()

	if len(r.records) != listedRefusals+1 || r.records[0].Message != "GET /admin;...: no" {
		t.Fatalf("%d records, the first: %+v", len(r.records), r.records[0])
	}
	for _, record := range r.records {
		if len(record.Message) > 2*maxMessage || record.UserName != "erin" {
			t.Errorf("record: %+v", record)
		}
	}
}

func TestRefusedAdministratorIsFoundByName(t *testing.T) {
	r := newRig()
	r.RoleMissing(api.Caller{Name: "Erin@mail.test (00u1a2b3)", User: &erin.Identity}, api.AdminKill, "POST /v1/kill")

	if q := (api.AuditQuery{Subject: "erin", By: "erin"}); !q.Matches(&r.records[0]) {
		t.Errorf("record: %+v", r.records[0])
	}
}
