// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"time"

	"golang.org/x/sys/windows"
)

// inUseTimeout limits the wait for another process to close a file. It is below keyLockTimeout.
const inUseTimeout = 5 * time.Second

// retryInUse calls change again while it fails because a file is open. Windows cannot replace or remove a file that
// another process reads, such as `curfew up` or a virus scanner.
func retryInUse(change func() error) error {
	for until := time.Now().Add(inUseTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := change()
		inUse := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !inUse || time.Now().After(until) {
			return err
		}
	}
}
