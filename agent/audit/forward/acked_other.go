// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package forward

import "net"

// acknowledged cannot ask the kernel on this system, where no agent runs.
func acknowledged(*net.TCPConn) (bool, error) { return true, nil }
