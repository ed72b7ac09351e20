// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin && !windows

package lastinput

import "context"

func askDesktop(context.Context) (Reading, error) { return Reading{}, errNoDesktop }
