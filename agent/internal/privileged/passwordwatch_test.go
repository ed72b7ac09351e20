// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/enforcer"
	"github.com/curfew-proxy/curfew/agent/internal/settings"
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
