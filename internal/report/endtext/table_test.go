// SPDX-License-Identifier: Apache-2.0

package endtext

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// The reasons come from the source, so that a new one cannot go without a text.
func TestEveryReasonHasAText(t *testing.T) {
	ofSessions, _ := filepath.Glob("../../../internal/session/*.go")
	ofProxy, _ := filepath.Glob("../../../proxy/*.go")
	declaration := regexp.MustCompile(`\bReason = "([\w-]+)"`)

	declared := map[session.Reason]bool{}
	for _, file := range append(ofSessions, ofProxy...) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range declaration.FindAllSubmatch(source, -1) {
			declared[session.Reason(match[1])] = true
		}
	}

	for reason := range declared {
		_, ofConnection := byReason[reason]
		ofSession := session.End{Reason: reason}.Explain() != string(reason)
		if !ofConnection && !ofSession {
			t.Errorf("%s has no text: add a row to byReason", reason)
		}
	}
	for reason := range byReason {
		if !declared[reason] {
			t.Errorf("%s is no reason", reason)
		}
	}
}

// An error can name servers and rules.
func TestOnlyAnIdleEndNamesKeepActive(t *testing.T) {
	for reason, want := range map[session.Reason]bool{session.ReasonIdle: true, session.ReasonAbsolute: false} {
		text := Of("db", reason, &session.EndedError{End: session.End{Reason: reason}})
		if strings.Contains(text.Hint, "--keep-active") != want {
			t.Errorf("%s: %s", reason, text.Hint)
		}
	}
}

func TestOnlyAnOperatorsMessageIsQuoted(t *testing.T) {
	for reason := range byReason {
		text := Of("db", reason, session.Refuse(reason, errors.New("SERVICE 10.0.0.5")))
		all := text.Message + text.Hint
		isOrder := reason == session.ReasonConnectionKilled || reason == session.ReasonGrantRevoked
		if quoted := strings.Contains(all, "SERVICE"); quoted != isOrder ||
			quoted != strings.Contains(all, "10.0.0.5") {
			t.Errorf("%s: %+v", reason, text)
		}
	}
}

func TestALockedUserIsToldToAskAnAdministrator(t *testing.T) {
	got := Of("db", session.ReasonLocked, &session.EndedError{End: session.End{Reason: session.ReasonLocked}})
	if !strings.HasPrefix(got.Hint, "Ask an administrator to lift the lock") {
		t.Errorf("the hint is %q", got.Hint)
	}
}
