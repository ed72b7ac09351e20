// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// passwordChange is what a renewalWatch remembers of a password's file between two looks.
type passwordChange struct {
	since time.Time
	last  string
}

// followPasswords notes which password files new settings have, and their passwords.
func (w *renewalWatch) followPasswords(r *settings.Proxy) {
	w.passwordUsers = r.PasswordUsers()
	w.inUse.Passwords = map[string]string{}
	for path := range w.passwordUsers {
		w.inUse.Passwords[path] = r.Password(path)
	}
}

// lookAtPasswords returns the passwords to use. A new one replaces another only if it was the same at the last look,
// because its file can be half written. The problems are about the unusable files: at once if there is no password to go
// on with, and otherwise after renewalPatience.
func (w *renewalWatch) lookAtPasswords() (passwords map[string]string, problems []string) {
	passwords = maps.Clone(w.inUse.Passwords)
	for _, path := range slices.Sorted(maps.Keys(passwords)) {
		found, err := config.ReadPassword(path)
		if err == nil && found == passwords[path] {
			delete(w.passwordChanges, path)
			continue
		}
		change := w.passwordChanges[path]
		if change == nil {
			change = &passwordChange{since: w.now()}
			w.passwordChanges[path] = change
		}
		switch {
		case err == nil && (found == change.last || passwords[path] == ""):
			passwords[path] = found
		case err != nil && passwords[path] == "":
			problems = append(problems, settings.NoPassword(w.passwordUsers[path], err))
		case err != nil && w.now().Sub(change.since) >= renewalPatience:
			problems = append(problems, fmt.Sprintf("still using the old password: %v", err))
		}
		change.last = found
	}
	return passwords, problems
}
