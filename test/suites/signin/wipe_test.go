// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Tokens are only in the memory of the proxy process, and only while their session lives. After any kind of end they are in no process and
// no file, and the provider has revoked them.
func TestTokensAreWiped(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	find := func() (places []string) {
		tokens, err := s.Provider.Tokens()
		if err != nil || len(tokens) < 6 {
			t.Fatalf("%d tokens, %v", len(tokens), err)
		}
		for name, pid := range map[string]int{"proxy": s.Agent.ProxyPID(t), "enforcer": s.Agent.EnforcerPID()} {
			if n := inMemory(t, pid, tokens); n > 0 {
				places = append(places, fmt.Sprintf("%s: %d copies", name, n))
			}
		}
		for _, token := range tokens {
			places = append(places, inFiles(t, s.Agent.Dir, token)...)
		}
		return places
	}
	signOut := func(u *sso.User) {
		if r := u.Curfew(t, "logout"); r.Code != 0 {
			t.Errorf("logout: %+v", r)
		}
	}
	for round, tc := range []struct {
		by  string
		end func()
	}{
		{"the users", func() { signOut(s.alice); signOut(s.bob) }},
		{"the provider and an operator", func() {
			if err := s.alice.Browser.SignOut(t.Context(), s.Provider); err != nil {
				t.Error(err)
			}
			if r := s.Agent.Curfew(t, "kill", "--subject", "bob"); r.Code != 0 {
				t.Errorf("kill: %+v", r)
			}
		}},
	} {
		if round > 0 {
			s.alice.MustLogin(t)
			s.bob.MustLogin(t)
		}
		if places := find(); len(places) != 1 || !strings.HasPrefix(places[0], "proxy: ") {
			t.Errorf("while the sessions live: %v", places)
		}
		tc.end()
		harness.Eventually(t, "the tokens to be gone, with sessions ended by "+tc.by, func() error {
			if places := find(); len(places) > 0 {
				time.Sleep(time.Second) // the search needs much CPU time, and the agent overwrites memory only every few seconds
				return fmt.Errorf("%v", places)
			}
			return nil
		})
		s.mustBeRevoked(t)
	}
}

// mustBeRevoked checks that all tokens of the provider are invalid.
func (s *site) mustBeRevoked(t *testing.T) {
	t.Helper()
	tokens := kit.Must(s.Provider.Tokens())(t)
	for i, token := range tokens {
		if active, err := s.Provider.Active(t.Context(), "curfew", "s3cret", token); active || err != nil {
			t.Errorf("token %d of %d is active: %v, %v", i, len(tokens), active, err)
		}
	}
}

// inMemory returns the number of copies of some texts in the writable memory of a process.
func inMemory(t *testing.T, pid int, texts []string) (n int) {
	t.Helper()
	maps := kit.Must(os.Open(fmt.Sprintf("/proc/%d/maps", pid)))(t)
	defer maps.Close()
	memory := kit.Must(os.Open(fmt.Sprintf("/proc/%d/mem", pid)))(t)
	defer memory.Close()
	zeros := make([]byte, os.Getpagesize())
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		var from, to int64
		var mode string
		if _, err := fmt.Sscanf(lines.Text(), "%x-%x %s", &from, &to, &mode); err != nil || !strings.HasPrefix(mode, "rw") {
			continue
		}
		b := make([]byte, to-from)
		got, _ := memory.ReadAt(b, from) // parts of the memory may be unreadable or gone
		used := b[:0]
		for page := range slices.Chunk(b[:got], len(zeros)) {
			if !bytes.Equal(page, zeros[:len(page)]) { // most pages are empty
				used = append(used, page...)
			}
		}
		for _, text := range texts {
			n += bytes.Count(used, []byte(text))
		}
	}
	return n
}

// inFiles returns the files below a directory that contain text.
func inFiles(t *testing.T, dir, text string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if bytes.Contains(b, []byte(text)) {
			paths = append(paths, path)
		}
		return err
	})
	kit.Check(t, err)
	return paths
}
