// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const giteaSettings = `WORK_PATH = %s
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %d
ROOT_URL = %s/
PUBLIC_URL_DETECTION = auto
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 30000
[security]
INSTALL_LOCK = true
MIN_PASSWORD_LENGTH = 3
[oauth2]
JWT_SIGNING_ALGORITHM = ES256
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
`

// Gitea is a real OpenID provider. Its user alice has the password "any".
type Gitea struct {
	Issuer   string
	ClientID string `json:"client_id"`
	Secret   string `json:"client_secret"`
}

// StartGitea runs a server with one client until the test ends.
func StartGitea(t testing.TB, redirectURL string) *Gitea {
	t.Helper()
	program := Find(t, "/opt/curfew-test-gitea/bin/gitea")
	port := FreePort(t)
	g := &Gitea{Issuer: "http://" + loopback(port)}

	d := newServerDir(t, "nobody") // it refuses to run as root
	settings := d.write(t, "app.ini", fmt.Sprintf(giteaSettings, d.path, port, g.Issuer))
	gitea := func(args ...string) []string {
		return append([]string{"HOME=" + d.path, "USER=nobody", program, "--config", settings}, args...)
	}
	Start(t, d.command("env", gitea("web")...)).WaitDial(t, loopback(port))
	d.run(t, "env", gitea("admin", "user", "create", "--admin", "--username", "boss", "--password", "any",
		"--email", "boss@example.com")...)

	g.call(t, http.MethodPost, "admin/users",
		`{"username": "alice", "password": "any", "email": "alice@example.com", "must_change_password": false}`)
	client := g.call(t, http.MethodPost, "user/applications/oauth2",
		fmt.Sprintf(`{"name": "curfew", "confidential_client": true, "redirect_uris": [%q]}`, redirectURL))
	kit.Check(t, json.Unmarshal(client, g))
	return g
}

// Disable forbids a user to sign in.
func (g *Gitea) Disable(t testing.TB, user string) {
	t.Helper()
	g.call(t, http.MethodPatch, "admin/users/"+user, fmt.Sprintf(`{"login_name": %q, "prohibit_login": true}`, user))
}

// call uses the API as an administrator.
func (g *Gitea) call(t testing.TB, method, path, body string) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, g.Issuer+"/api/v1/"+path, strings.NewReader(body))
	kit.Check(t, err)
	req.SetBasicAuth("boss", "any")
	req.Header.Set("Content-Type", "application/json")

	resp := kit.Must(http.DefaultClient.Do(req))(t)
	defer resp.Body.Close()

	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %s, %v\n%s", method, path, resp.Status, err, answer)
	}
	return answer
}
