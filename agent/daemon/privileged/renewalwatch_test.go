// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// watchRig plays the enforcer for a renewalWatch.
type watchRig struct {
	t        *testing.T
	files    config.TLS
	watch    *renewalWatch
	settings *enforcer.Settings
	now      time.Time
}

func newWatchRig(t *testing.T, first selfsigned.Issued) *watchRig {
	dir := t.TempDir()
	r := &watchRig{t: t, now: time.Now(),
		files: config.TLS{Certificate: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}}
	r.watch = &renewalWatch{log: slog.New(slog.DiscardHandler), now: func() time.Time { return r.now }}
	r.write(first.Full(), first.Key)
	c, err := settings.New(&config.Config{TLS: r.files})
	r.must(err)
	content, err := json.Marshal(c)
	r.must(err)
	r.settings = &enforcer.Settings{Content: append([]byte(`{"newer":1,`), content[1:]...)}
	return r
}

func (r *watchRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *watchRig) write(chain, key []byte) {
	for path, content := range map[string][]byte{r.files.Certificate: chain, r.files.Key: key} {
		r.must(os.RemoveAll(path))
		r.must(os.WriteFile(path, content, 0o600))
	}
}

// look lets the watch look n times. It returns the certificates in use, and how often the settings have changed.
func (r *watchRig) look(n int) (_ settings.Renewal, offers int) {
	for range n {
		r.now = r.now.Add(2 * time.Second)
		if content := r.watch.refresh(r.settings); content != nil {
			r.settings, offers = &enforcer.Settings{Content: content}, offers+1
		}
	}
	var c settings.Proxy
	r.must(json.Unmarshal(r.settings.Content, &c))
	return c.Certificates(), offers
}

func TestRenewalWaitsUntilTheFilesStayTheSame(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	r := newWatchRig(t, ca.For(t, "a.test"))
	if _, offers := r.look(10); offers != 0 {
		t.Errorf("%d offers at rest", offers)
	}
	next := ca.For(t, "a.test")
	r.write(next.Full(), next.Key)
	if _, offers := r.look(1); offers != 0 {
		t.Error("files were used that may still be written")
	}
	if got, offers := r.look(10); offers != 1 || string(got.Pairs[0].Key) != string(next.Key) {
		t.Errorf("%d offers, problems: %q", offers, got.Problems)
	}
	if !strings.Contains(string(r.settings.Content), `"newer":1`) {
		t.Error("a field of a newer program was lost")
	}
}

func TestUnusableFilesChangeNothing(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, next := ca.For(t, "a.test"), ca.For(t, "a.test")
	for want, spoil := range map[string]func(*watchRig){
		"does not match":     func(r *watchRig) { r.write(next.Full(), old.Key) },
		"truncated":          func(r *watchRig) { r.write(next.Full()[:len(next.Full())-40], next.Key) },
		"shorter":            func(r *watchRig) { r.write(next.Leaf, next.Key) },
		"PEM":                func(r *watchRig) { r.write(nil, nil) },
		"no such file":       func(r *watchRig) { r.must(os.Remove(r.files.Key)) },
		"mode is 0644":       func(r *watchRig) { r.write(next.Full(), next.Key); r.must(os.Chmod(r.files.Key, 0o644)) },
		"not a regular file": func(r *watchRig) { r.must(os.Remove(r.files.Key)); r.must(unix.Mkfifo(r.files.Key, 0o600)) },
	} {
		r := newWatchRig(t, old)
		spoil(r)
		if _, offers := r.look(3); offers != 0 {
			t.Errorf("%s: reported at once", want)
		}
		got, offers := r.look(20)
		if offers != 1 || string(got.Pairs[0].Certificate) != string(old.Full()) ||
			!strings.Contains(strings.Join(got.Problems, ""), want) {
			t.Errorf("%s: %d offers, problems: %q", want, offers, got.Problems)
		}
		r.write(next.Full(), next.Key)
		if got, _ := r.look(2); len(got.Problems) > 0 || string(got.Pairs[0].Key) != string(next.Key) {
			t.Errorf("%s: not renewed after the correction: %q", want, got.Problems)
		}
	}
}
