// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func TestTokenOfAnotherSignInChangesGroupsButNotStrength(t *testing.T) {
	f := fakeprovider.Start(t)
	claims := object{"groups": "new", "acr": "mfa", "amr": []string{"hwk"}, "auth_time": time.Now().Unix()}
	_, user, err := refresh(t, f, f.IDToken(t, "newer", func(c object) { with(c, claims) }))

	want := alice(f)
	want.Groups = []string{"new"}
	if err != nil || !reflect.DeepEqual(user, want) {
		t.Errorf("%+v, %v; want %+v", user, err, want)
	}

	for _, claim := range []string{"iss", "aud", "sub"} {
		if _, _, err := refresh(t, f, f.IDToken(t, "newer", func(c object) { c[claim] = "other" })); err == nil {
			t.Errorf("another %s passes", claim)
		}
	}
}

func TestGroupsAsKeysOfAnObject(t *testing.T) {
	const claim = "urn:zitadel:iam:org:project:roles"
	for value, want := range map[string]string{
		`{"ops": {"1": "a.example"}, "dba": {"1": "a.example"}, "DBA": {"2": "b.example"}}`: "DBA dba ops",

		`{}`:                 "",
		`{"dba": null}`:      "",
		`{"dba": false}`:     "error",
		`{"roles": ["dba"]}`: "error",
	} {
		user, err := openid.IdentityOf(jose.Claims{"sub": []byte(`"a"`), claim: json.RawMessage(value)}, "", claim)
		have := strings.Join(user.Groups, " ")
		if err != nil {
			have = "error"
		}
		if have != want {
			t.Errorf("%s: %q, %v; want %q", value, have, err, want)
		}
	}

	other := jose.Claims{"sub": []byte(`"a"`), "groups": []byte(`{"17": {"name": "dba"}}`)}
	if user, err := openid.IdentityOf(other, "", "groups"); err == nil {
		t.Errorf("another provider's object gives the groups %q", user.Groups)
	}
}

func TestRefusalAtUserInfoCountsOnlyWhereTheProfileSaysSo(t *testing.T) {
	for name, confirms := range map[string]bool{"gitea": false, "standard": true} {
		f := imitate(t, products[name])
		f.UserInfo = answerJSON(http.StatusForbidden, "{}")

		_, _, err := refresh(t, f, f.Sign(t, with(f.Claims(), inDBA)))
		if (err == nil) != confirms {
			t.Errorf("%s: %v", name, err)
		}
	}
}
