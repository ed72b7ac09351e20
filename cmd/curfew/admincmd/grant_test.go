// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestCommandForAGrantSurvivesTheShell(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it needs sh")
	}
	for _, who := range []string{"o'brien@example.com", "-Xq3", `CORP\a "b" $HOME;.`, "SERVICE"} {
		need := api.GrantNeed{Name: "prod", Who: who, Agent: "[::1]:8443", Issuer: "https://idp/a?b&c"}
		hint := endtext.Of("db", session.ReasonDenied, &endtext.ClosedError{Grant: need}).APIError().Hint
		_, arguments, _ := strings.Cut(hint, ": curfew grant ")
		words, err := exec.Command("sh", "-c", `printf '%s\n' `+arguments).Output()

		flags := new(app).newGrantCmd().Flags()
		agent := flags.String("agent", "", "")
		err = errors.Join(err, flags.Parse(strings.Split(strings.TrimSpace(string(words)), "\n")))
		hasIssuer := flags.Lookup("issuer").Value.String() == need.Issuer
		if err != nil || !slices.Equal(flags.Args(), []string{who, "prod"}) || *agent != need.Agent || !hasIssuer {
			t.Errorf("%s: %q, %v", hint, flags.Args(), err)
		}
	}
}
