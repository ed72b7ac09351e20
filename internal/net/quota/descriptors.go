// SPDX-License-Identifier: Apache-2.0

//go:build unix

package quota

import (
	"errors"
	"syscall"
)

// This file keeps a reserve of file descriptors that connections cannot take. With it an operator can still
// kill sessions when connections have reached the limit of the process.
//
// It counts nothing. The kernel gives out the lowest free number, so the highest numbers are the reserve: the owner of
// a new descriptor closes it if its number is too high.

// ErrReserved means that a descriptor belongs to the reserve.
var ErrReserved = errors.New("the agent is almost out of file descriptors: raise LimitNOFILE for its service")

// Use says what a descriptor is for.
type Use int

const (
	// Service is for connections to services, and for metrics. They leave the whole reserve.
	Service Use = iota
	// Gateway is for connections to the gateway's port that may come from administrators or providers. They leave half
	// of the reserve, for the control socket, files, and the cancelling of statements.
	Gateway
)

// The reserve is a share of the limit, within these bounds.
const (
	reserveShare = 64
	minReserve   = 32
	maxReserve   = 8192
)

// firstReserved returns the lowest number that a descriptor for a use must not have.
func firstReserved(limit uint64, use Use) uint64 {
	reserve := min(max(limit/reserveShare, minReserve), maxReserve, limit/2)
	if use == Gateway {
		reserve /= 2
	}
	return limit - reserve
}

// CheckDescriptor returns ErrReserved if the caller must close a descriptor.
func CheckDescriptor(fd uintptr, use Use) error {
	var limit syscall.Rlimit // read each time, because prlimit can change it
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil && uint64(fd) >= firstReserved(limit.Cur, use) {
		return ErrReserved
	}
	return nil
}

// CheckRaw is CheckDescriptor for the descriptor of a socket. It returns nil for a closed one.
func CheckRaw(raw syscall.RawConn, use Use) (err error) {
	_ = raw.Control(func(fd uintptr) { err = CheckDescriptor(fd, use) }) // fails only on a closed socket
	return err
}

// CheckConn is CheckRaw for a connection.
func CheckConn(c syscall.Conn, use Use) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return CheckRaw(raw, use)
}
