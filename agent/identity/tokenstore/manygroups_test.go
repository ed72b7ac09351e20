// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// The provider has answered, so the old groups must not last for the grace time.
func TestTooManyGroupsAreNoOutage(t *testing.T) {
	var tooMany []string
	for i := range groups.MaxCount + 1 {
		tooMany = append(tooMany, fmt.Sprint(i))
	}

	for name, change := range map[string]func(object){
		"a long list":  func(c object) { c["groups"] = tooMany },
		"a long token": func(c object) { c["groups"] = []string{strings.Repeat("g", jose.MaxToken)} },
		"a pointer": func(c object) {
			c["_claim_names"] = object{"groups": "src1"}
			c["_claim_sources"] = object{"src1": object{"endpoint": "https://idp.example"}}
		},
	} {
		var r *rig
		r = newRig(t, func(w http.ResponseWriter, _ *http.Request) {
			fakeprovider.WriteTokens(w, 1, r.provider.IDToken(t, "the nonce", func(c object) {
				delete(c, "groups")
				change(c)
			}))
		})

		r.Revalidate(t.Context(), all)
		if ended := r.sessions.ended; len(ended) != 1 || ended[0].Reason != session.ReasonTooManyGroups {
			t.Errorf("%s: the ends are %+v", name, ended)
		}
	}
}
