// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package hostcmd

import (
	"github.com/spf13/cobra"
)

// platformCmds returns nothing: only Linux has more commands.
func (a *app) platformCmds() []*cobra.Command { return nil }
