// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/denial"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Exit codes. Scripts rely on them: they are part of the interface.
const (
	ExitOK    = 0
	ExitError = 1
	ExitUsage = 2 // the command line is not valid
	ExitLeft  = 3 // not everything could be killed, or it could not be verified
	// 4 is client.ExitEnded: the session has ended.
	ExitRestart = 5 // an upgrade needs a restart
	// 6 is the refusal of curfew explain.
	ExitUnmatched = 7 // a lock was created, but it matched nobody
)

// ErrQuiet makes a command fail without a message.
var ErrQuiet = errors.New("failed")

// Hinted is an error with a hint and an exit code.
type Hinted struct {
	Err  error
	Hint string // may be empty
	Code int    // 0 means ExitError
}

func (h *Hinted) Error() string { return h.Err.Error() }
func (h *Hinted) Unwrap() error { return h.Err }

// Hint returns err with a hint.
func Hint(err error, format string, args ...any) error {
	return &Hinted{Err: err, Hint: fmt.Sprintf(format, args...)}
}

// Usage returns an error for an invalid command line.
func Usage(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	advice := "see --help"
	if h, ok := errors.AsType[*Hinted](err); ok {
		advice = h.Hint
	}
	return &Hinted{Err: err, Hint: advice, Code: ExitUsage}
}

// HintNeedsRoot adds advice to the error of a file that only root may use. If the permission was denied, an ordinary
// user is told to become root, and root gets the likely cause. All other errors get the advice otherwise.
func HintNeedsRoot(err error, otherwise string) error {
	if errors.Is(err, fs.ErrPermission) {
		return Hint(err, "%s", denial.Hint("this requires root, so run the command again with sudo"))
	}
	return Hint(err, "%s", otherwise)
}

// Report prints err with its hint and returns the exit code.
func (a *App) Report(err error) int {
	if err == nil {
		return ExitOK
	}
	code, advice := ExitError, ""
	if e, ok := errors.AsType[*api.Error](err); ok {
		advice = e.Hint
	}
	if h, ok := errors.AsType[*Hinted](err); ok {
		code = cmp.Or(h.Code, ExitError)
		advice = cmp.Or(h.Hint, advice)
	}
	if errors.Is(err, ErrQuiet) {
		return code
	}
	fmt.Fprintln(a.Err, phrase.ErrorPrefix+display.CleanLines(err.Error()))
	if advice != "" {
		fmt.Fprintf(a.Err, "hint: %s\n", display.CleanLines(a.Aim(advice)))
	}
	return code
}

// NoSubcommand refuses the arguments of a command with subcommands, because they are misspelt subcommands.
func NoSubcommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	c.SuggestionsMinimumDistance = min(2, len(args[0])/2) // a short word resembles too many
	err := fmt.Errorf("%s has no command %q", c.CommandPath(), args[0])
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		return Hint(err, "did you mean: %s %s", c.CommandPath(), near[0])
	}
	return err
}
