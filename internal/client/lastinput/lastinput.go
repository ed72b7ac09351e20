// SPDX-License-Identifier: Apache-2.0

// Package lastinput reports how long ago someone last used this computer. It asks the desktop or the terminals for the
// time of the last input, and never sees the input itself. It needs no permissions, doesn't start a bus or service, and
// is unaware of sessions.
package lastinput

import (
	"context"
	"errors"
	"os"
	"time"
)

// Reading is the answer of a desktop.
type Reading struct {
	Source string        // for people: "GNOME", "X11", "Windows" or "macOS"
	Age    time.Duration // since the last key or move of the pointer; never negative
}

// maxAhead is how far the time of an input may lie in the future, and still count as now. A time beyond it is left
// from before a change of the clock. It would look like constant input until the clock has caught up.
const maxAhead = time.Minute

// The reasons that several systems share. Users read them after "because ".
var (
	errRemoteShell = errors.New("this is a remote shell")
	errNoDesktop   = errors.New("no desktop was found")
	errNoAnswer    = errors.New("the desktop isn't responding")
)

// AtDesktop asks the user's desktop for its last input. It also finds a desktop that starts later, or restarts. It
// returns when ctx is done, and is safe for concurrent use.
//
// On GNOME, the first call opens a connection that stays, and watches for input from then on. For the time before that
// call, a sound cannot be told from input.
//
// The error's text is a short clause for users that fits after "because ".
func AtDesktop(ctx context.Context) (Reading, error) {
	// The person sits at another computer, even if this one has a desktop.
	if os.Getenv("SSH_CONNECTION") != "" {
		return Reading{}, errRemoteShell
	}

	reading, err := askDesktop(ctx)
	if err != nil && ctx.Err() != nil {
		return Reading{}, errNoAnswer
	}
	return reading, err
}
