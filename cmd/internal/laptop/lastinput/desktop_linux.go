// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"errors"
	"os"
)

var errWayland = errors.New("this Wayland desktop does not tell when it is used")

func askDesktop(ctx context.Context) (Reading, error) {
	if os.Getenv("WAYLAND_DISPLAY") != "" || os.Getenv("XDG_SESSION_TYPE") == "wayland" {
		return Reading{}, errWayland
	}
	return askX11(ctx, os.Getenv("DISPLAY"), os.Getenv("XAUTHORITY"))
}
