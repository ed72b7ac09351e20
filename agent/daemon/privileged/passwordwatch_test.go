// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
)

func TestPasswordFollowsItsFile(t *testing.T) {
	path, r := filepath.Join(t.TempDir(), "password"), &watchRig{t: t, now: time.Now()}
	r.watch = &renewalWatch{log: slog.New(slog.DiscardHandler), now: func() time.Time { return r.now }}
	r.must(os.WriteFile(path, []byte("first\n"), 0o600))
	service := config.Service{TLSMin: tls.VersionTLS13, Accounts: []config.Account{{PasswordFile: path}}}
	c, err := settings.New(&config.Config{Services: []config.Service{service}})
	r.must(err)
	content, err := json.Marshal(c)
	r.must(err)
	r.settings = &enforcer.Settings{Content: content}
	for _, step := range []struct {
		file                    string
		looks, offers, problems int
		want                    string
	}{
		{"first\n", 3, 0, 0, ""},
		{"sec", 1, 0, 0, ""}, // half written
		{"second\r\n", 4, 1, 0, "second"},
		{"", 2, 0, 0, "second"},
		{"", 8, 1, 1, "second"},
		{"third", 4, 2, 0, "third"},
	} {
		r.must(os.WriteFile(path, []byte(step.file), 0o600))
		now, offers := r.look(step.looks)
		if now.Passwords[path] != step.want || offers != step.offers || len(now.PasswordProblems) != step.problems {
			t.Fatalf("%+v: %d offers, and then %+v", step, offers, now)
		}
	}
}

func TestBadPasswordFileIsReportedUntilItIsGood(t *testing.T) {
	for name, spoil := range map[string]func(path string) error{
		"missing":   func(string) error { return nil },
		"empty":     func(path string) error { return os.WriteFile(path, nil, 0o600) },
		"directory": func(path string) error { return os.Mkdir(path, 0o700) },
		"too open": func(path string) error {
			return errors.Join(os.WriteFile(path, []byte("open"), 0o600), os.Chmod(path, 0o644))
		},
	} {
		path := filepath.Join(t.TempDir(), "password")
		r := &watchRig{t: t, now: time.Now()}
		r.watch = &renewalWatch{log: slog.New(slog.DiscardHandler), now: func() time.Time { return r.now }}
		r.must(spoil(path))

		service := config.Service{Name: "db", TLSMin: tls.VersionTLS13, CancelAs: &config.CancelAs{PasswordFile: path}}
		c, err := settings.New(&config.Config{Services: []config.Service{service}})
		r.must(err)
		problems := c.Certificates().PasswordProblems
		if c.Password(path) != "" || len(problems) != 1 || !strings.HasSuffix(problems[0], "disables cancel_as for db") {
			t.Fatalf("%s: the password is %q, and the problems are %q", name, c.Password(path), problems)
		}

		content, err := json.Marshal(c)
		r.must(err)
		r.settings = &enforcer.Settings{Content: content}
		if now, offers := r.look(12); offers != 0 {
			t.Errorf("%s: nothing has changed, but the watch offers %+v", name, now)
		}

		r.must(os.RemoveAll(path))
		r.must(os.WriteFile(path, []byte("good"), 0o600))
		if now, _ := r.look(3); now.Passwords[path] != "good" || len(now.PasswordProblems) != 0 {
			t.Errorf("%s: after the repair: %+v", name, now)
		}
	}
}
