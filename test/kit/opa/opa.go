// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package opa runs the real Open Policy Agent for tests, with a certificate, a token and a decision log.
package opa

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Token is the bearer token that the server requires.
const Token = "s3cret-of-the-engine"

// guard is the policy for access to the server. It requires the token.
const guard = "package system.authz\n\ndefault allow := false\n\nallow if input.identity == \"" + Token + "\"\n"

// Server is a running Open Policy Agent.
type Server struct {
	URL string // root of its data API
	CA  string // path of its certificate

	dir  string
	proc *peers.Process
}

// building keeps parallel tests from writing the same temporary file.
var building sync.Mutex

// Binary returns the path of the server. It builds the version in server/go.mod once and keeps the program in the user's cache directory. The
// build takes minutes.
func Binary(t testing.TB) string {
	t.Helper()
	module := kit.Source(t, "test/kit/opa/server")
	sum := sha256.New()
	fmt.Fprintln(sum, runtime.Version(), runtime.GOARCH)
	for _, name := range []string{"go.mod", "go.sum"} {
		content := kit.Must(os.ReadFile(filepath.Join(module, name)))(t)
		sum.Write(content)
	}
	cache, err := os.UserCacheDir()
	kit.Check(t, err)
	path := filepath.Join(cache, "curfew-test", fmt.Sprintf("opa-%x", sum.Sum(nil)[:8]))

	building.Lock()
	defer building.Unlock()
	if _, err := os.Stat(path); err == nil {
		return path
	}
	// The rename is atomic, so other tests never see a partial file.
	made := fmt.Sprintf("%s.%d", path, os.Getpid())
	defer os.Remove(made)
	began := time.Now()
	build := exec.Command("go", "build", "-trimpath", "-tags", "opa_no_oci", "-o", made, "github.com/open-policy-agent/opa")
	build.Dir = module
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-mod=readonly -buildvcs=false", "GOWORK=off")
	var out []byte
	err = kit.Outside(func() (err error) { out, err = build.CombinedOutput(); return err })
	if err != nil {
		t.Fatalf("build the policy engine: %v\n%s", err, out)
	}
	t.Logf("built the policy engine in %v", time.Since(began))
	old, _ := filepath.Glob(filepath.Join(cache, "curfew-test", "opa-*")) // fails only for a bad pattern
	for _, o := range old {
		if o != made {
			_ = os.Remove(o)
		}
	}
	kit.Check(t, os.Rename(made, path))
	return path
}

// Start runs a server with a Rego policy until the test ends or Stop is called.
func Start(t testing.TB, policy string) *Server {
	t.Helper()
	ca := selfsigned.NewAuthority(t)
	s := &Server{dir: t.TempDir(), CA: ca.File("ca.pem")}
	rego := filepath.Join(s.dir, "rego")
	kit.Check(t, os.Mkdir(rego, 0o700))
	kit.WriteFile(t, filepath.Join(rego, "guard.rego"), guard)
	s.Policy(t, policy)
	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	s.URL = "https://" + addr + "/v1/data"
	s.proc = peers.Start(t, exec.Command(Binary(t), "run", "--server", "--addr", addr, "--skip-version-check", "--watch",
		"--tls-cert-file", s.CA, "--tls-private-key-file", ca.File("ca.key"), "--authentication", "token", "--authorization", "basic",
		"--set", "decision_logs.console=true", rego))
	s.proc.WaitDial(t, addr)
	return s
}

// Policy replaces the policy. The server reads it after a moment.
func (s *Server) Policy(t testing.TB, policy string) {
	t.Helper()
	next := filepath.Join(s.dir, "next")
	kit.WriteFile(t, next, policy)
	kit.Check(t, os.Rename(next, filepath.Join(s.dir, "rego", "policy.rego")))
}

// Log returns the server's log, which includes its decisions.
func (s *Server) Log() string { return s.proc.Output() }

// Stop kills the server.
func (s *Server) Stop() {
	_ = s.proc.Process.Kill() // it may have exited
	<-s.proc.Exited()
}

// Put replaces a document of the server's data, such as "tickets".
func (s *Server) Put(t testing.TB, path, document string) {
	t.Helper()
	request := kit.Must(http.NewRequest(http.MethodPut, s.URL+"/"+path, strings.NewReader(document)))(t)
	request.Header.Set("Authorization", "Bearer "+Token)

	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	answer := kit.Must(transport.RoundTrip(request))(t)
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusNoContent {
		t.Fatalf("the engine answers %s", answer.Status)
	}
}
