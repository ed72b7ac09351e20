// SPDX-License-Identifier: Apache-2.0

// Package session has the types that all other packages share (Session, Identity, Connection, Reason, Selector), and
// the table of sessions with its deadlines.
//
// It imports only the standard library, indexheap and wait. It reaches clocks, disks and other nodes through small
// interfaces (Clock, Store, Timebase).
package session
