// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// Users see parts of the provider's answer at the start of a device flow.
func TestDeviceAuthorization(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t)
	authorize := func(name string, value any) (openid.DeviceAuthorization, error) {
		f.Device = func(w http.ResponseWriter, r *http.Request) {
			if id, secret, ok := r.BasicAuth(); !ok || id != "us" || secret != "s" || r.PostFormValue("client_secret") != "" { // RFC 6749, section 2.3.1
				t.Errorf("client %q, %v; want the secret in the header alone", id, ok)
			}
			if r.PostFormValue("client_id") != "us" || r.PostFormValue("scope") != "openid profile email" {
				t.Errorf("request: %v", r.PostForm)
			}
			answer := object{"device_code": "code", "user_code": "ABCD-EFGH", "verification_uri": f.URL + "/enter", "expires_in": 300, "interval": 7}
			if name != "" {
				answer[name] = value
			}
			fmt.Fprint(w, fakeprovider.JSON(t, answer))
		}
		return p.AuthorizeDevice(t.Context())
	}
	for _, bad := range []struct {
		name  string
		value any
	}{
		{"device_code", ""}, {"user_code", ""}, {"user_code", "\x1b[31m"}, {"user_code", strings.Repeat("A", 65)}, {"user_code", 1},
		{"verification_uri", ""}, {"verification_uri", "javascript:alert(1)"}, {"verification_uri", "http://idp.example/"},
		{"verification_uri_complete", "javascript:alert(1)"}, {"expires_in", 0}, {"expires_in", -1}, {"error", "invalid_client"},
	} {
		if a, err := authorize(bad.name, bad.value); err == nil {
			t.Errorf("%s %v: %+v", bad.name, bad.value, a)
		}
	}
	want := openid.DeviceAuthorization{DeviceCode: "code", UserCode: "ABCD-EFGH", VerificationURI: f.URL + "/enter", Lifetime: 5 * time.Minute, Interval: 7 * time.Second}
	if a, err := authorize("", nil); err != nil || a != want {
		t.Errorf("%+v, %v", a, err)
	}
	if a, err := authorize("expires_in", 1e300); err != nil || a.Lifetime != openid.SignInTimeout {
		t.Errorf("a code for ever: %+v, %v", a, err)
	}
	if a, err := authorize("interval", nil); err != nil || a.Interval != 5*time.Second {
		t.Errorf("no interval: %+v, %v", a, err)
	}
}

// Whatever a provider answers, the user code is printable, and the URLs are safe.
func FuzzDeviceAnswer(f *testing.F) {
	for _, seed := range []string{
		`{"device_code":"c","user_code":"WDJB","verification_uri":"https://idp.example/d","expires_in":600,"interval":5}`,
		`{"device_code":"c","user_code":"W\u001b[2J","verification_uri":"https://idp.example/d","expires_in":600}`,
		`{"device_code":"c","user_code":"W","verification_uri":"javascript:alert(1)","expires_in":1e300,"interval":-1}`,
		`{"device_code":"c","user_code":"W","verification_uri":"https://idp.example/d","verification_uri_complete":"http://evil.example","expires_in":1}`, `{}`, `[]`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		a, err := openid.ParseDeviceAnswer(body)
		if err != nil {
			return
		}
		if a.DeviceCode == "" || !jose.IsPrintable(a.UserCode+a.VerificationURI+a.VerificationURIComplete) ||
			a.Lifetime <= 0 || a.Lifetime > openid.SignInTimeout || a.Interval <= 0 || a.Interval > openid.MaxPollInterval {
			t.Fatalf("%q is %+v", body, a)
		}
		for _, uri := range []string{a.VerificationURI, a.VerificationURIComplete} {
			if uri != "" && jose.CheckEndpoint(uri) != nil {
				t.Fatalf("%q has the URL %q", body, uri)
			}
		}
	})
}
