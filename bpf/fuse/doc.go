// SPDX-License-Identifier: Apache-2.0

// Package fuse implements the kernel watchdog, a timer that makes the kernel kill a hung process. It doesn't need a
// second process, and it works even while its own process is stopped or frozen. Linux only.
package fuse

import "time"

// Timeout is how long a proxy process may hang. The privileged process acts earlier, unless it hangs, too.
const Timeout = 12 * time.Second
