// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

func TestSetupWritesAllOrNothing(t *testing.T) {
	dir := t.TempDir()
	s := &setup{url: "https://curfew.example.com", issuer: "https://login.example.com", clientID: "it's", secret: "geheim",
		service: firstService{name: "db", upstream: "10.0.0.5:5432", protocol: "carrier-pigeon"}, allow: "true", path: filepath.Join(dir, "curfew.yaml")}
	hooks := configHooks(t.Context(), false)
	err := s.write(hooks, dir, true)
	if err == nil || !strings.Contains(err.Error(), s.path) || !strings.Contains(err.Error(), "carrier-pigeon") {
		t.Errorf("a wrong protocol: %v", err)
	}
	if left, err := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("a mistake left %v, %v", left, err)
	}
	s.service.protocol = "postgres"
	if err := s.write(hooks, dir, true); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(dir); len(files) != 2 {
		t.Errorf("files: %v, %v", files, err)
	}
	if info, err := os.Stat(filepath.Join(dir, secretName)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("secret: %v, %v", info, err)
	}
	c, err := config.Load(s.path, hooks)
	if err != nil {
		t.Fatal(err)
	}
	if c.Providers[0].ClientID != "it's" || c.Listen[0].Port() != 443 || c.Providers[0].ClientSecretFile != filepath.Join(dir, secretName) {
		t.Errorf("configuration: %+v", c)
	}
}

// The examples for hosts and for Kubernetes are configurations without mistakes.
func TestPackagedExamples(t *testing.T) {
	manifests, err := os.ReadFile("../../../packaging/kubernetes/curfew.yaml")
	if err != nil {
		t.Fatal(err)
	}
	inManifest := filepath.Join(t.TempDir(), "curfew.yaml")
	for manifest := range strings.SplitSeq(string(manifests), "\n---\n") {
		var m struct{ Data map[string]string }
		if err := yaml.Unmarshal([]byte(manifest), &m); err != nil {
			t.Fatal(err)
		}
		if text := m.Data["curfew.yaml"]; text != "" {
			if err := os.WriteFile(inManifest, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, path := range []string{"../../../packaging/example.yaml", inManifest} {
		hooks := configHooks(t.Context(), false)
		hooks.Warn = func(p *config.Problem) { t.Error(p) }
		c, err := config.Load(path, hooks)
		if err != nil {
			t.Error(err)
		} else if c.Sessions.IdleCounts != config.IdleCountsPerson {
			t.Errorf("%s has idle_counts: %s", path, c.Sessions.IdleCounts)
		}
	}
}

// onRead is a terminal at which a user does something, and then presses Enter.
type onRead func()

func (f onRead) Read(p []byte) (int, error) {
	f()
	return copy(p, "\n"), nil
}

func TestSetupKeepsTheAnswersIfItCannotWrite(t *testing.T) {
	obstacle := filepath.Join(t.TempDir(), "etc")
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s := &setup{url: "https://localhost", issuer: "https://idp", clientID: "curfew", allow: "true", asked: true,
		service: firstService{name: "db", upstream: "db:1", protocol: "tcp"}, path: filepath.Join(obstacle, "curfew.yaml")}

	var said strings.Builder
	a := &app{App: &cli.App{Err: &said}}
	terminal := bufio.NewReader(onRead(func() { _ = os.Remove(obstacle) }))
	if err := a.install(t.Context(), s, configHooks(t.Context(), false), terminal); err != nil {
		t.Fatal(err)
	}

	if _, err := os.Stat(s.path); err != nil || !strings.Contains(said.String(), "your entries are saved") {
		t.Errorf("%v\n%s", err, &said)
	}
}

func TestSetupWithATokenNeedsNoProvider(t *testing.T) {
	dir := t.TempDir()
	token := pki.Token{Addrs: []string{"127.0.0.1:7946"}, Root: "r", ID: "i", Secret: []byte("s")}.Text()
	s := &setup{token: token + "\r\n", name: "db1", allow: "true", path: filepath.Join(dir, "curfew.yaml")}
	for _, value := range []string{"name=ssh,upstream=localhost:22,protocol=ssh", "name=db,upstream=10.0.0.5:1,protocol=tcp",
		"name=pool,upstream=127.0.0.1:1,protocol=tcp,local=false"} {
		if err := (serviceFlag{s}).Set(value); err != nil {
			t.Fatal(err)
		}
	}
	hooks := configHooks(t.Context(), false)
	if err := errors.Join(s.readToken(), s.write(hooks, dir, true)); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(s.path, hooks) // it refuses a token that others can read
	if err != nil {
		t.Fatal(err)
	}
	stored, _ := os.ReadFile(c.Cluster.TokenFile)
	local := []bool{c.Services[0].Local, c.Services[1].Local, c.Services[2].Local}
	if string(stored) != token+"\n" || len(c.Providers) > 0 || !slices.Equal(local, []bool{true, false, false}) {
		t.Errorf("token %q, configuration %+v", stored, c)
	}
}

func TestSetupPrintsTheExemptionForSSHD(t *testing.T) {
	for service, want := range map[firstService]string{
		{protocol: "ssh", upstream: "localhost:22"}: ",127.0.0.1,",
		{protocol: "ssh", upstream: "10.0.0.5:22"}:  ",NODES",
	} {
		var out strings.Builder
		a := &app{App: &cli.App{Out: &out}}
		s := &setup{url: "https://localhost", service: service}
		if a.printSetup(s, true) != nil || a.reportJoin(s, true, nil) != nil || strings.Count(out.String(), want) != 2 {
			t.Errorf("want %q twice:\n%s", want, &out)
		}
	}
}

func TestSetupLetsThePersonCount(t *testing.T) {
	token := pki.Token{Addrs: []string{"127.0.0.1:7946"}, Root: "r", ID: "i", Secret: []byte("s")}.Text()
	for name, s := range map[string]*setup{
		"first host":      {url: "https://curfew.example.com", issuer: "https://login.example.com", clientID: "curfew"},
		"host that joins": {token: token, name: "db1"},
	} {
		dir := t.TempDir()
		s.path = filepath.Join(dir, "curfew.yaml")
		s.allow = "true"
		s.service = firstService{name: "db", upstream: "10.0.0.5:5432", protocol: "postgres"}
		s.more = []firstService{{name: "wiki", upstream: "10.0.0.7:80", protocol: "http", host: "wiki.example.com"}}

		hooks := configHooks(t.Context(), false)
		hooks.Warn = func(p *config.Problem) { t.Errorf("%s: %v", name, p) }
		if err := errors.Join(s.readToken(), s.write(hooks, dir, true)); err != nil {
			t.Fatal(err)
		}
		c, err := config.Load(s.path, hooks)
		if err != nil {
			t.Fatal(err)
		}

		if !strings.HasPrefix(s.yaml(), config.SchemaComment+"\n") {
			t.Errorf("%s: the file does not name the schema", name)
		}
		if strings.Contains(s.yaml(), "idle_counts") || !c.Services[1].WarningBar || strings.Contains(s.yaml(), "warning_bar") {
			t.Errorf("%s:\n%s", name, s.yaml())
		}
	}
}

func TestSetupAsksForRootOnlyIfThatHelps(t *testing.T) {
	s := &setup{path: "/dev/null/curfew.yaml"}
	for _, err := range []error{s.checkBeforeAsking(t.Context()), s.write(config.Hooks{}, "/dev/null", true)} {
		if hinted, ok := errors.AsType[*cli.Hinted](err); !ok || hinted.Hint != hintUnwritable {
			t.Errorf("got %#v", err)
		}
	}
}
