// SPDX-License-Identifier: Apache-2.0

// Package session defines the types that all other packages share (Session, Identity, Connection, Reason, and
// Selector), along with the session table and its deadlines.
//
// It imports only the standard library, indexheap, and wait. It reaches clocks, disks, and other nodes through small
// interfaces (Clock, Store, and Timebase).
package session
