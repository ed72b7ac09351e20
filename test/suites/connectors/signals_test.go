// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// Each user has a job from a session of her own, and one from a session that was created in her name.
func TestOtherSystemsTakeAwayAsMuchAsAKill(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	keys := httptest.NewServer(jwt.Serve(issuer.Key))
	t.Cleanup(keys.Close)
	token := strings.Repeat("t0ken-", 8)

	sshd := peers.StartEcho(t)
	m := newMember(t, harness.Config{Services: service("ssh", sshd, "protocol: ssh"), Extra: issuer.YAML() + fmt.Sprintf(`
webhooks: [{name: siem, issuer: %[1]q, token_file: %[2]q}]
scim: [{name: hr, issuer: %[1]q, token_file: %[2]q, user_name: subject}]
signals: [{name: idp, issuer: %[1]q, token_file: %[2]q, audience: curfew, jwks_uri: %[3]q}]
`, issuer.URL, kit.TempFile(t, "token", token), keys.URL)})
	web := m.addHost("web5", sshd)

	send := func(method, path, contentType, body string) string {
		code, answer := m.Do(t, harness.Request{Method: method, Path: path, ContentType: contentType, Body: body, Token: token})
		if code >= http.StatusMultipleChoices {
			t.Fatalf("%s %s: %d %s", method, path, code, answer)
		}
		return answer
	}
	event := func(kind string, isRISC bool) func(string) {
		return func(user string) {
			e := jwt.Event{Issuer: issuer.URL, Subject: user, Type: kind, IsRISC: isRISC}
			send("POST", "/v1/signals/idp", "application/secevent+jwt", issuer.Key.SignEvent(t, e))
		}
	}
	startJobs := func(user string) (own, created harness.Credentials, jobs [2]int) {
		laptop := m.NewLaptop(t)
		laptop.SignInWithToken(t, m.Gateway, issuer.Token(t, user, nil))
		own = laptop.Credentials(t)
		_, created = m.CreateSession(t, user, time.Hour)
		for i, files := range []harness.Credentials{own, created} {
			jobs[i] = web.kernel.Start(web.logIn(files), "tmux", fakemarks.Obeys)
		}
		return own, created, jobs
	}

	// A revoked session is only a sign-out, so this user is the bystander of all the others.
	_, spared, sparedJobs := startJobs("revoked")
	event("session-revoked", false)("revoked")

	for user, end := range map[string]func(user string){
		"disabled":    event("account-disabled", true),
		"purged":      event("account-purged", true),
		"compromised": event("credential-compromise", true),
		"reported":    func(user string) { send("POST", "/v1/kill", "application/json", `{"subject":"`+user+`"}`) },
		"deleted": func(user string) {
			var record struct{ ID string }
			answer := send("POST", "/scim/v2/hr/Users", "application/scim+json", `{"userName":"`+user+`"}`)
			kit.Check(t, json.Unmarshal([]byte(answer), &record))
			send("DELETE", "/scim/v2/hr/Users/"+record.ID, "", "")
		},
	} {
		t.Log("the user is", user)
		own, created, jobs := startJobs(user)
		ownConn := kit.Must(m.dial(own, "ssh.web5"))(t)
		createdConn := kit.Must(m.dial(created, "ssh.web5"))(t)
		probe.MustWork(t, ownConn)
		probe.MustWork(t, createdConn)

		end(user)
		probe.MustEnd(t, ownConn)
		probe.MustEnd(t, createdConn)
		web.waitEnded(jobs[0])
		web.waitEnded(jobs[1])
	}

	probe.MustWork(t, kit.Must(m.dial(spared, "ssh.web5"))(t))
	if !web.kernel.Runs(sparedJobs[0]) || !web.kernel.Runs(sparedJobs[1]) {
		t.Error("a revoked session has ended a job")
	}
}
