// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !windows

package client

import (
	"context"
	"os/exec"
)

// notify shows a notification with a program of macOS. The text is an argument, and not in the script.
func notify(ctx context.Context, text string) error {
	return exec.CommandContext(ctx, "osascript", "-e", "on run argv", "-e", "display notification (item 2 of argv) with title (item 1 of argv)",
		"-e", "end run", notifyTitle, text).Run()
}
