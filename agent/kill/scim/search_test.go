// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scim

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestFilters(t *testing.T) {
	n := newNode(t)
	a := n.post("Users", `{"userName":"Alice@example.com","externalId":"00uA","name":{"givenName":"Alice"},"emails":[
		{"type":"work","value":"w@example.com","primary":true},{"type":"home","value":"h@example.com"}]}`)
	b := n.post("Users", `{"userName":"corp\\b\"é [x] and","active":false}`)
	for filter, want := range map[string][]string{
		`userName eq "0f8fad5b-d9cb-469f-a165-70867728950e"`: nil,
		`userName eq ""`:                                       nil,
		` USERNAME  Eq "alice@EXAMPLE.com" `:                   {a},
		schemaUser + `:userName eq "alice@example.com"`:        {a},
		`userName eq "corp\\b\"\u00e9 [x] and"`:                {b},
		`externalId eq "00uA"`:                                 {a},
		`externalId eq "00ua"`:                                 nil,
		`externalId pr`:                                        {a},
		`not (externalId pr)`:                                  {b},
		`emails[type eq "work"].value eq "W@example.com"`:      {a},
		`emails[type eq "work"].value eq "h@example.com"`:      nil,
		`emails[type eq "home" and value sw "h@"]`:             {a},
		`emails[primary eq true].value ew ".com"`:              {a},
		`emails.value eq "h@example.com"`:                      {a},
		`emails co "h@"`:                                       {a},
		`name.givenName eq "alice" and active eq true`:         {a},
		`active eq false`:                                      {b},
		`userName eq "x" or externalId eq "00uA"`:              {a},
		`userName eq "alice@example.com" or active eq false`:   {a, b},
		`userName ne "alice@example.com"`:                      {b},
		`id eq "` + a[len("Users/"):] + `"`:                    {a},
		`id eq "` + a[len("Users/"):] + `" and manager eq "b"`: nil,
		`meta.lastModified gt "2020-01-01T00:00:00Z"`:          {a, b},
		`meta.lastModified lt "2020-01-01T00:00:00Z"`:          nil,
	} {
		if got := n.search("Users", filter); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", filter, got, want)
		}
	}
	for _, bad := range []string{`userName`, `userName eq a`, `userName eq "a`, `userName eq "\x"`, `a eq ""b"`,
		`members eq "a"`,
		`a eq "` + strings.Repeat("a", maxFilter) + `"`, strings.Repeat("(", 13) + "a pr" + strings.Repeat(")", 13)} {
		if e := n.must(400, "GET", "Users?filter="+url.QueryEscape(bad), ""); e["scimType"] != "invalidFilter" {
			t.Errorf("%.40s: %v", bad, e)
		}
	}
	n.must(400, "GET", "Users?filter=userName+eq+%22a;b%22", "")
}

func TestPages(t *testing.T) {
	n := newNode(t)
	for i := range 5 {
		n.post("Users", fmt.Sprintf(`{"userName":"%d"}`, i))
	}
	for query, want := range map[string]string{
		"": "01234", "count=2": "01", "startIndex=3&count=2": "23", "startIndex=5&count=2": "4", "startIndex=9": "",
		"count=0": "", "count=-1": "", "startIndex=-4&count=1": "0",
	} {
		page, got := n.must(200, "GET", "Users?"+query, ""), ""
		for _, r := range page["Resources"].([]any) {
			got += r.(object)["userName"].(string)
		}
		if got != want || page["totalResults"] != 5.0 || page["itemsPerPage"] != float64(len(want)) {
			t.Errorf("%s: %v", query, page)
		}
	}
	n.must(400, "GET", "Users?count=x", "")
}

func TestProfile(t *testing.T) {
	n := newNode(t)
	w := n.send("POST", "Users", `{"userName":"a","password":"secret","emails":[{"type":"home","value":"h"}]}`)
	_, user, _ := strings.Cut(w.Header().Get("Location"), "/hr/")
	n.patch(user, `{"op":"Add","path":"emails[type eq \"work\"].value","value":"w"}`,
		`{"op":"Replace","path":"emails[type eq \"work\"].value","value":"W"}`,
		`{"op":"remove","path":"emails[type eq \"home\"]"}`,
		`{"op":"replace","value":{"name.givenName":"G","displayName":"D","title":"T"}}`,
		`{"op":"add","path":"name","value":{"familyName":"F"}}`)
	got := n.must(200, "GET", user, "")
	for _, name := range []string{"id", "meta", "schemas"} {
		delete(got, name)
	}
	const want = `{"active":true,"displayName":"D","emails":[{"type":"work","value":"W"}],` +
		`"name":{"familyName":"F","givenName":"G"},"userName":"a"}`
	if text, _ := json.Marshal(got); string(text) != want {
		t.Errorf("%s", text)
	}
	if got := n.must(200, "PUT", user, `{"userName":"a"}`); got["emails"] != nil || got["name"] != nil {
		t.Errorf("after PUT: %v", got)
	}
}

func TestCapabilities(t *testing.T) {
	n := newNode(t)
	if c := n.must(200, "GET", "ServiceProviderConfig", ""); c["patch"].(object)["supported"] != true {
		t.Errorf("%v", c)
	}
	for _, list := range []string{"ResourceTypes", "Schemas"} {
		paths := n.search(list, "")
		if len(paths) != 2 {
			t.Errorf("%q", paths)
		}
		for _, path := range paths {
			n.must(200, "GET", path, "")
		}
		n.must(404, "GET", list+"/x", "")
	}
}
