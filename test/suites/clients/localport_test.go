// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coder/websocket"

	curfew "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// serveApplications starts an agent, and returns a user whose curfew up runs, and her shell. Services has the other keys
// of each web application, by its name.
func serveApplications(t *testing.T, services map[string]string) (*user, func(line string) string) {
	t.Helper()

	d := &desk{issuer: harness.NewIssuer(t)}
	config := harness.Config{Extra: d.issuer.YAML()}
	for name, keys := range services {
		config.Services += fmt.Sprintf("  - {name: %s, protocol: http, allow: 'true', %s}\n", name, keys)
	}
	d.Agent = harness.Start(t, config)

	u := d.newUser(t)
	shell := u.shell()
	shell("curfew up")
	t.Cleanup(func() { shell("curfew down") })
	return u, shell
}

func (u *user) access(t *testing.T, service string) (access curfew.Access) {
	t.Helper()

	kit.Check(t, json.Unmarshal([]byte(u.MustCurfew(t, "status", "-o", "json", service).Stdout), &access))
	return access
}

// startWebDAV serves an empty directory with rclone, and returns its address.
func startWebDAV(t *testing.T) string {
	t.Helper()

	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	rclone := harness.NewLaptop(t).Exec(t, peers.Find(t, "rclone"), "serve", "webdav", t.TempDir(), "--addr", addr)
	peers.Start(t, rclone).WaitDial(t, addr)
	return addr
}

// startRegistry starts an empty registry for containers, and returns its address.
func startRegistry(t *testing.T) string {
	t.Helper()

	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	file := filepath.Join(t.TempDir(), "registry.yml")
	config := fmt.Sprintf("{version: 0.1, storage: {inmemory: {}}, http: {addr: %q}}", addr)
	kit.WriteFile(t, file, config)

	peers.Start(t, exec.Command(peers.Find(t, "docker-registry"), "serve", file)).WaitDial(t, addr)
	return addr
}

func TestProgramsWorkAtALocalPort(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	peers.Need(t, "litmus")

	upstreams := map[string]string{"registry": startRegistry(t), "dav": startWebDAV(t), "socket": startWebsocket(t)}
	services := map[string]string{}
	for name, addr := range upstreams {
		services[name] = fmt.Sprintf("host: %s.curfew.test, upstream: %q", name, addr)
		services[name+"-told"] = fmt.Sprintf("host: %s-told.curfew.test, upstream: %q, upstream_host: 'inner:81'",
			name, addr)
	}
	u, _ := serveApplications(t, services)

	direct := u.litmus(t, upstreams["dav"])
	for _, passed := range []string{"move", "cond_put", "complex_cond_put"} { // with Destination, and with If
		if !strings.Contains(direct, "\n"+passed+" pass\n") {
			t.Fatalf("%s does not pass directly:\n%s", passed, direct)
		}
	}

	for name, suffix := range map[string]string{"the public host": "", "upstream_host": "-told"} {
		t.Run(name, func(t *testing.T) {
			uploadBlob(t, u.access(t, "registry"+suffix).Local)

			dav := u.access(t, "dav"+suffix).Local
			for _, args := range [][]string{{"touch", ":webdav:a"}, {"moveto", ":webdav:a", ":webdav:b" + suffix}} {
				u.rclone(t, "http://"+dav, args...)
			}
			if got := u.litmus(t, dav); got != direct {
				t.Errorf("litmus at the local port:%s\ndirectly:%s", got, direct)
			}

			// The server compares Origin with Host.
			origin := "http://" + u.access(t, "socket"+suffix).Local
			ws, _, err := websocket.Dial(t.Context(), origin,
				&websocket.DialOptions{HTTPHeader: http.Header{"Origin": {origin}}})
			kit.Check(t, err)
			_ = ws.CloseNow() // only the handshake counts
		})
	}
}

// uploadBlob begins an upload at a registry, and sends the data to the address in the answer.
func uploadBlob(t *testing.T, addr string) {
	t.Helper()

	const blob = "a layer"
	client := &http.Client{Timeout: harness.Timeout}
	defer client.CloseIdleConnections()

	begun := kit.Must(client.Post("http://"+addr+"/v2/image/blobs/uploads/", "", nil))(t)
	begun.Body.Close()

	to, err := begun.Location()
	if err != nil || to.Host != addr {
		t.Fatalf("%s leads to %v, %v", begun.Status, to, err)
	}

	to.RawQuery += fmt.Sprintf("&digest=sha256:%x", sha256.Sum256([]byte(blob)))
	put, _ := http.NewRequest(http.MethodPut, to.String(), strings.NewReader(blob)) // it is valid
	done, err := client.Do(put)
	if err != nil || done.StatusCode != http.StatusCreated {
		t.Fatalf("the upload: %v, %v", done, err)
	}
	done.Body.Close()
}

// rclone runs a command that must succeed at its first try. The remote ":webdav:" is the server at a URL.
func (u *user) rclone(t *testing.T, server string, args ...string) {
	t.Helper()

	args = append(args, "--retries=1", "--low-level-retries=1", "--webdav-url", server)
	if r := u.Run(t, u.Exec(t, "rclone", args...)); r.Code != 0 {
		t.Errorf("rclone %v: %+v", args, r)
	}
}

var litmusResult = regexp.MustCompile(`(\w+)\.* (pass|FAIL|SKIPPED|WARNING)`)

// litmus runs the test suite for WebDAV servers, and returns a line with the name and the result of each test.
func (u *user) litmus(t *testing.T, addr string) string {
	t.Helper()

	cmd := u.Exec(t, "litmus", "--keep-going", "http://"+addr+"/")
	cmd.Dir = t.TempDir() // for its logs

	results := "\n"
	for _, match := range litmusResult.FindAllStringSubmatch(u.Run(t, cmd).Stdout, -1) {
		results += match[1] + " " + match[2] + "\n"
	}
	return results
}

// startGitLFS serves the empty repository /r.git with Git LFS, and returns its address. Like a real server, it gives
// its public URL for the transfer of each file. The files are below /files/, in WebDAV.
func startGitLFS(t *testing.T) string {
	t.Helper()

	root := t.TempDir()
	git := peers.Find(t, "git")
	if out, err := exec.Command(git, "init", "--bare", "-b", "main", root+"/r.git").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	files := &url.URL{Scheme: "http", Host: startWebDAV(t)}
	mux := http.NewServeMux()
	mux.Handle("/", &cgi.Handler{Path: git, Args: []string{"http-backend"},
		Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=alice"}})
	mux.Handle("/files/", http.StripPrefix("/files", httputil.NewSingleHostReverseProxy(files)))
	mux.Handle("/r.git/info/lfs/locks/", http.NotFoundHandler())
	mux.HandleFunc("/r.git/info/lfs/objects/batch", func(w http.ResponseWriter, r *http.Request) {
		var batch struct {
			Operation string           `json:"operation"`
			Objects   []map[string]any `json:"objects"`
		}
		if err := json.NewDecoder(r.Body).Decode(&batch); err != nil {
			t.Error(err)
		}

		for _, object := range batch.Objects {
			href := fmt.Sprint("https://", r.Host, "/files/", object["oid"])
			object["actions"] = map[string]any{batch.Operation: map[string]string{"href": href}}
		}
		w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
		_ = json.NewEncoder(w).Encode(batch) // the client reports a failure
	})

	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// Debian builds rclone and git-lfs with an older Go. Git LFS works with the command that the guide advises.
func TestGoProgramsShowTheirCertificate(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	peers.Need(t, "git-lfs")

	keys := fmt.Sprintf("host: localhost, upstream: %q", startGitLFS(t))
	u, shell := serveApplications(t, map[string]string{"git": keys})

	files := u.Credentials(t)
	_, port, _ := strings.Cut(u.desk.Gateway, ":")
	u.rclone(t, "https://localhost:"+port+"/files", "touch", ":webdav:a",
		"--client-cert", files.Cert, "--client-key", files.Key, "--ca-cert", files.CA)

	var clone string
	for _, way := range u.access(t, "git").Ways {
		if strings.Contains(way.Line, "http.sslCert") {
			clone = strings.Replace(way.Line, "REPOSITORY", "r.git", 1)
		}
	}
	if clone == "" {
		t.Fatal("curfew status prints no command for git with the certificate")
	}

	shell("cd && git lfs install --skip-repo && " + clone + " first && cd first && git lfs track large && " +
		"echo content >large && git add . && git -c user.name=a -c user.email=a@example.com commit -m a && " +
		"git push origin HEAD:main")
	shell("cd && " + clone + " second")
	if got := shell("cd ~/second && git lfs ls-files --name-only && cat large"); got != "large\ncontent\n" {
		t.Errorf("the second clone has %q", got)
	}
}
