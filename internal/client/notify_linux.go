// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/godbus/dbus/v5"
)

// markup escapes text for desktops that read the body of a notification as HTML.
var markup = strings.NewReplacer("&", "&amp;", "<", "&lt;")

// notify shows a notification with the service that all desktops have for it (freedesktop.org, Desktop Notifications Specification).
func notify(ctx context.Context, text string) error {
	conn, err := dbus.SessionBusPrivateNoAutoStartup(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("find the desktop: %w", err)
	}
	defer conn.Close()
	if err := conn.Auth(nil); err != nil {
		return fmt.Errorf("find the desktop: %w", err)
	}
	if err := conn.Hello(); err != nil {
		return fmt.Errorf("find the desktop: %w", err)
	}
	const replaces, timeout = uint32(0), int32(-1) // none, and the desktop's default
	return conn.Object("org.freedesktop.Notifications", "/org/freedesktop/Notifications").
		CallWithContext(ctx, "org.freedesktop.Notifications.Notify", 0, "curfew", replaces, "", notifyTitle, markup.Replace(text),
			[]string{}, map[string]dbus.Variant{}, timeout).Err
}
