// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"archive/zip"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var update = flag.Bool("update", false, "add what is new to the lists in testdata, and record missing samples")

// sample unpacks what the release has stored. README.md lists the directories.
func (r release) sample(t *testing.T) string {
	t.Helper()
	return unzip(t, r.samplePath())
}

func unzip(t *testing.T, path string) string {
	t.Helper()
	archive := kit.Must(zip.OpenReader(path))(t)
	defer archive.Close()
	return unpack(t, archive)
}

func (r release) samplePath() string { return filepath.Join("testdata", r.String()+".zip") }

func copyDir(t *testing.T, dir string) string { return unpack(t, os.DirFS(dir)) }

// unpack copies files, and gives them the modes that the agent demands.
func unpack(t *testing.T, files fs.FS) string {
	t.Helper()
	dir := t.TempDir()
	kit.Check(t, os.CopyFS(dir, files))
	kit.Check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	}))
	return dir
}

// It is not parallel, so it runs before the tests that read samples.
func TestEachReleaseHasASample(t *testing.T) {
	for _, r := range releases {
		if _, err := os.Stat(r.samplePath()); err != nil && *update && slices.Contains(live, r) {
			r.record(t)
		} else if err != nil {
			t.Errorf("%v; run: go test ./test/rules/compat -update", err)
		}
	}
}

// record runs the release's program, and keeps what that stores.
func (r release) record(t *testing.T) {
	node := func(name string, args ...string) *site {
		return startSite(t, harness.Config{Program: r.program(t), Name: name, Args: args,
			Extra: fmt.Sprintf("cluster: {listen: '127.0.0.1:%d'}\n", peers.FreePort(t))})
	}
	single, authority := startSite(t, harness.Config{Program: r.program(t), Name: "sample"}), node("sample-1")
	token := strings.TrimSpace(authority.MustCurfew(t, "cluster", "token", "--uses", "3").Stdout)
	member, removed := node("sample-2", "--join", token), node("sample-3", "--join", token)
	single.use(t)
	d := authority.use(t)
	member.CreateSession(t, "at-the-member", time.Hour)
	authority.MustCurfew(t, "cluster", "remove", removed.Name)
	d.localPort(t, "up", "--foreground")
	d.run(t, 0, "down")

	dirs := map[string]string{
		"single": single.State(), "authority": authority.State(), "member": member.State(),
		"run": authority.RunDir(), "audit": filepath.Join(authority.Dir, "audit"), "client": d.home(),
		"locks": r.recordLocks(t), "ends": r.recordEnds(t), "estate": r.recordEstate(t),
		"evidence": r.recordEvidence(t), "addresses": r.recordAddresses(t), "endorsed": r.recordEndorsed(t),
		"laptop": r.recordLaptop(t), "history": r.recordHistory(t), "logins": r.recordLogins(t),
	}
	for _, s := range []*site{single, authority, member, removed} {
		s.Stop(t)
	}
	all := t.TempDir()
	for name, dir := range dirs {
		kit.Check(t, os.CopyFS(filepath.Join(all, name), os.DirFS(dir)))
		if mark, err := os.ReadFile(dir + ".mark"); err == nil { // without it, the state would count as a restored backup
			kit.Check(t, os.WriteFile(filepath.Join(all, name+".mark"), mark, 0o600))
		}
	}
	file := kit.Must(os.Create(r.samplePath()))(t)
	archive := zip.NewWriter(file)
	kit.Check(t, archive.AddFS(os.DirFS(all)))
	kit.Check(t, archive.Close())
	kit.Check(t, file.Close())
}

// recordAddresses returns what the release installs in /etc. It runs in namespaces with their own /etc, /run and rules.
func (r release) recordAddresses(t *testing.T) string {
	etc := t.TempDir()
	kit.Check(t, os.WriteFile(filepath.Join(etc, "hosts"), []byte("127.0.0.1 localhost\n"), 0o644))

	const script = `mount --bind "$1" /etc; mount -t tmpfs run /run; ip link set lo up; "$0" addresses --apply --user 1000`
	cmd := exec.Command("unshare", "--mount", "--net", "sh", "-ec", script, r.program(t), etc)
	cmd.Stdin = strings.NewReader(`{"agent": "gw.corp.test:443", "redirects": [
		{"known_as": "db.corp.test:5432", "service": "db", "local_port": 20001},
		{"known_as": "10.0.0.5:6379", "service": "cache", "local_port": 20002, "real_addresses": ["10.0.0.5"]}]}`)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return etc
}

// keeps fails unless decoded JSON has every value of old, except those of some fields. It may have more fields.
func keeps(t *testing.T, path string, old, now any, except ...string) {
	t.Helper()
	switch old := old.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for name, value := range old {
			if _, has := fields[name]; !has || !slices.Contains(except, name) {
				keeps(t, path+"."+name, value, fields[name], except...)
			}
		}
	case []any:
		list, _ := now.([]any)
		if len(list) != len(old) {
			t.Errorf("%s has %d entries, and had %d", path, len(list), len(old))
			return
		}
		for i := range old {
			keeps(t, fmt.Sprintf("%s[%d]", path, i), old[i], list[i], except...)
		}
	default:
		if old != now {
			t.Errorf("%s is %v, and was %v", path, now, old)
		}
	}
}
