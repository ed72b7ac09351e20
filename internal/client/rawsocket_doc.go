// SPDX-License-Identifier: Apache-2.0

package client

// This file makes small reads and writes of a TCP socket cheaper on Linux. It opens no socket, and starts no
// goroutine.
//
// Go's sockets never block, so the scheduler need not know of their system calls. Each ordinary call after a pause wakes
// its monitor thread, which then polls, and moves goroutines between threads. Waiting is still left to Go's poller, so
// deadlines and Close work as usual.
