// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"
)

const notifyTitle = "Curfew"

// notifyTimeout limits the time that the desktop may take.
const notifyTimeout = 5 * time.Second

// Notify shows a notification on the user's desktop. It returns an error if there is no desktop, as on a server.
func Notify(text string) error {
	ctx, cancel := context.WithTimeout(context.Background(), notifyTimeout)
	defer cancel()
	return notify(ctx, clean(text))
}
