// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"time"
)

var (
	errOtherHost     = errors.New("the display is remote")
	errRefused       = errors.New("the X server refused the connection")
	errNoScreenSaver = errors.New("the X server doesn't report activity")
)

// The minor opcodes of the extensions' requests.
const (
	screenSaverQueryInfo           = 1
	randrGetOutputInfo             = 9
	randrGetScreenResourcesCurrent = 25
)

// askX11 asks the screen saver extension of an X server. Its arguments are the values of DISPLAY and XAUTHORITY.
func askX11(ctx context.Context, display, authority string) (Reading, error) {
	host, rest, found := strings.Cut(display, ":")
	if !found {
		return Reading{}, errNoDesktop
	}
	// That includes localhost, where ssh and other tunnels offer the display of another computer.
	if host != "" && host != "unix" {
		return Reading{}, errOtherHost
	}
	number, _, _ := strings.Cut(rest, ".") // all screens share the keyboard

	// The abstract socket comes first: the file may belong to a server in another network namespace.
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", "@/tmp/.X11-unix/X"+number)
	if err != nil {
		conn, err = dialer.DialContext(ctx, "unix", "/tmp/.X11-unix/X"+number)
	}
	if err != nil {
		return Reading{}, errNoDesktop
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	age, err := idleTime(&xConn{conn: conn}, findCookie(authority, number))
	if err != nil {
		return Reading{}, err
	}
	return Reading{Source: "X11", Age: age}, nil
}

// idleTime returns the time since the last input at the server of a new connection.
func idleTime(x *xConn, cookie []byte) (time.Duration, error) {
	root := x.setUp(cookie)
	if isXwayland(x, root) {
		return 0, errWayland
	}

	screenSaver, present := x.queryExtension("MIT-SCREEN-SAVER")
	if x.err == nil && !present {
		return 0, errNoScreenSaver
	}

	info := x.request(screenSaver, screenSaverQueryInfo, root)
	if x.err != nil {
		return 0, x.err
	}
	return time.Duration(binary.LittleEndian.Uint32(info[16:])) * time.Millisecond, nil
}

// isXwayland reports whether the server runs below a Wayland desktop, where it sees only the input of X programs.
func isXwayland(x *xConn, root []byte) bool {
	if _, present := x.queryExtension("XWAYLAND"); present {
		return true
	}

	// Older versions, such as 22.1, lack that extension. Their outputs have names such as XWAYLAND0.
	randr, present := x.queryExtension("RANDR")
	if !present {
		return false
	}
	resources := x.request(randr, randrGetScreenResourcesCurrent, root)
	configTime := resources[12:16]
	crtcs := int(binary.LittleEndian.Uint16(resources[16:]))
	outputs := int(binary.LittleEndian.Uint16(resources[18:]))
	first := xHeaderSize + 4*crtcs
	if outputs == 0 || len(resources) < first+4 {
		return false
	}

	output := x.request(randr, randrGetOutputInfo, resources[first:first+4], configTime)
	return bytes.Contains(output, []byte("XWAYLAND"))
}
