// SPDX-License-Identifier: Apache-2.0

// Package fuse has a timer with which the kernel kills a process that hangs. It needs no other process, and also works
// while its own is stopped or frozen. Linux only.
package fuse

import "time"

// Timeout is how long a proxy process may hang. The privileged process acts earlier, unless it hangs, too.
const Timeout = 12 * time.Second
