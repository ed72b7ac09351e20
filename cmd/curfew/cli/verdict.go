// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// ShowVerdict prints the end of an order's answer, and must be the last to print. It returns the verdict on a failure
// as an error with exit code 3, so that it is the last line then, too.
func (a *App) ShowVerdict(r killreport.Report) error {
	a.ShowAboveVerdict(r)

	if r.Level == killreport.Bad {
		return a.FailedVerdict(r.Verdict)
	}
	a.Say(r.Verdict)
	return nil
}

// VerdictError is the verdict on an order that has failed. It has its hint in the same line.
type VerdictError string

func (e VerdictError) Error() string { return string(e) }

// FailedVerdict returns the error for the verdict on an order that has failed.
func (a *App) FailedVerdict(line string) error {
	oneLine := strings.ReplaceAll(line, "\n", "; ")
	return &Hinted{Err: VerdictError(a.Aim(oneLine)), Code: ExitLeft}
}

// ShowAboveVerdict prints all of a report but its verdict.
func (a *App) ShowAboveVerdict(r killreport.Report) {
	for _, line := range r.Details {
		a.Say(line)
	}
	a.Say(r.Unseen)

	for _, warning := range r.Warnings {
		a.Warnf("%s", a.Aim(warning))
	}
	for _, hint := range r.Hints {
		fmt.Fprintf(a.Err, "hint: %s\n", display.Clean(a.Aim(hint)))
	}
}

// Say prints a line of a report, unless it is empty or JSON takes its place.
func (a *App) Say(line string) {
	if line != "" && !a.JSON() {
		fmt.Fprintln(a.Out, display.Clean(a.Aim(line)))
	}
}
