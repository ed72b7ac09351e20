// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// user is a user as the cluster sees it.
type user struct {
	Username string
	Groups   []string
	Extra    map[string][]string
}

func (l *laptop) whoami(service string) user {
	l.t.Helper()

	var review struct{ Status struct{ UserInfo user } }
	printed := l.succeeds("curfew connect " + service + " -- kubectl auth whoami -o json")
	kit.Check(l.t, json.Unmarshal([]byte(printed), &review))
	return review.Status.UserInfo
}

const alice = "curfew:sso:alice@example.com"

// anybody has the resources for an account that may impersonate everybody.
var anybody = []string{"users", "groups", "userextras/curfew-session"}

func testGuide(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), "")
	l := newLaptop(t, site)

	if printed := site.MustCurfew(t, "doctor").Stdout; !strings.Contains(printed, "the token works and is allowed to impersonate") {
		t.Errorf("doctor:\n%s", printed)
	}

	command, shown, _ := strings.Cut(kit.ManualBlocks(t, guide, "Set up the service", "console")[0], "\n")
	if got := l.succeeds(strings.TrimPrefix(command, "$ ")); !kit.IsShown(shown, got, regexp.MustCompile(`^$`)) {
		t.Errorf("%s prints:\n%s\nbut the guide shows:\n%s", command, got, shown)
	}

	for _, block := range kit.ManualBlocks(t, guide, "Use the cluster", "sh") {
		if got := l.succeeds("set -e\n" + block); !strings.Contains(got, "shell") {
			t.Errorf("%s lists no pod:\n%s", block, got)
		}
	}

	unlisted := signIn(t, site, "partner")
	for _, command := range []string{"kubectl get pods", "kubectl auth whoami", "helm list"} {
		unlisted.fails(connect+command, "doesn't let the agent impersonate curfew:partner:alice@example.com; contact")
	}

	// The account has no rights of its own, and cannot become an administrator.
	asAccount := "KUBECONFIG=none kubectl -s https://" + c.address + " --certificate-authority kube-ca.pem " +
		"--token $(cat kube.token) get pods "
	for _, args := range []string{"", "--as admin", "--as " + alice + " --as-group system:masters"} {
		if out, _ := c.script(asAccount + args).CombinedOutput(); !strings.Contains(string(out), "Forbidden") {
			t.Errorf("with the token of the guide, %s: %s", args, out)
		}
	}
}

func testNames(t *testing.T, c *cluster) {
	kit.WriteFile(t, c.file("names.token"), c.newAccount(t, "names", anybody...))
	issuer := harness.NewIssuer(t)
	site := newSite(t, c.service(t, "kube.token", "names.token", "pass_groups", "#"), issuer.YAML())

	l := newLaptop(t, site)
	got := l.whoami("kube")
	groups := []string{"curfew:sso:dev,qa", "curfew:sso:ops", "curfew:sso:system:masters", "system:authenticated"}
	slices.Sort(got.Groups)
	if got.Username != alice || !slices.Equal(got.Groups, groups) {
		t.Errorf("alice is %+v", got)
	}
	l.fails(connect+"kubectl get nodes", `User "`+alice+`" cannot list resource "nodes"`)

	other := signIn(t, site, "partner").whoami("kube")
	if other.Username != "curfew:partner:alice@example.com" || slices.Contains(other.Groups, "curfew:sso:ops") {
		t.Errorf("her namesake is %+v", other)
	}

	nameless := signIn(t, site, "nameless")
	want := "curfew:nameless:" + nameless.session.Identity.Issuer + "#alice"
	if got := nameless.whoami("kube").Username; got != want {
		t.Errorf("a person without an address is %s, want %s", got, want)
	}

	machine := &laptop{Laptop: site.NewLaptop(t), t: t}
	machine.SignInWithToken(t, site.Gateway, issuer.Token(t, "job", map[string]any{"groups": []string{"ops"}}))
	want = "curfew:machines." + issuer.Name + ":" + issuer.URL + "#job"
	if got := machine.whoami("kube").Username; got != want {
		t.Errorf("a machine is %s, want %s", got, want)
	}
}

func testRefusals(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t, "protocol: http", "protocol: http\n    host: kube.test"), "")
	l := newLaptop(t, site)

	l.kubectl("create configmap kept")
	l.fails(connect+"kubectl --as reader --as-group system:masters delete configmap kept", "omit --as")
	l.kubectl("get configmap kept")

	kit.Eventually(t, "the cluster's audit log has the person and the session", func() bool {
		return slices.ContainsFunc(strings.Split(kit.ReadFile(t, c.file("audit.log")), "\n"), func(line string) bool {
			var event struct{ ImpersonatedUser user }
			_ = json.Unmarshal([]byte(line), &event) // the last line can be incomplete
			who := event.ImpersonatedUser
			return who.Username == alice && slices.Equal(who.Extra["curfew-session"], []string{l.session.ID.String()})
		})
	})

	// With the session's key, but outside a tunnel.
	config := l.Credentials(t).TLS(t, "kube.test")
	expectRefusal(t, "outside a tunnel", config, "https://"+site.Gateway+"/api", http.Header{"Host": {"kube.test"}})

	port := l.up()
	for name, header := range map[string]http.Header{
		"a cross-site request": {"Sec-Fetch-Site": {"cross-site"}},
		"a page's websocket":   {"Origin": {"https://evil.test"}, "Connection": {"Upgrade"}, "Upgrade": {"websocket"}},
		"DNS rebinding":        {"Host": {"evil.test"}},
	} {
		expectRefusal(t, name, nil, "http://"+port+"/api/v1/namespaces/default/pods", header)
	}
}

// expectRefusal returns the message of the Status with which Curfew must refuse a request.
func expectRefusal(t testing.TB, name string, config *tls.Config, url string, header http.Header) string {
	t.Helper()

	request := kit.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))(t)
	request.Header = header
	request.Host = header.Get("Host")

	response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(request)
	kit.Check(t, err)
	defer response.Body.Close()
	body := kit.Must(io.ReadAll(response.Body))(t)

	var status struct{ Kind, Message string }
	_ = json.Unmarshal(body, &status) // anything else fails below
	isOurs := status.Kind == "Status" && strings.HasPrefix(status.Message, "curfew: ")
	if response.StatusCode != http.StatusForbidden || !isOurs {
		t.Errorf("%s: %d %s", name, response.StatusCode, body)
	}
	return status.Message
}
