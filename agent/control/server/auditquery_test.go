// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAuditIgnoresTheCaseOfAService(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/v1/audit?service=DB", nil)
	anywhere := func(service, node string) (string, string, error) { return service, node, nil }

	if q, err := newTest(Config{}).auditQueryOf(r, 1, anywhere); err != nil || q.Service != "db" {
		t.Errorf("%+v, %v", q, err)
	}
}
