// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Settings configure a proxy process.
type Settings struct {
	Content []byte   // the configuration, which the enforcer does not read
	Env     []string // the whole environment of a new proxy process
	// MaxAge is how long a proxy process may run after an upgrade has replaced it. Zero: without limit.
	MaxAge time.Duration
	// DrainTimeout replaces Config.DrainTimeout while these settings are in use, unless it is zero.
	DrainTimeout time.Duration
}

// file returns a new file in memory with the content. It is sealed: no process can change it.
func (s *Settings) file() (*os.File, error) {
	fd, err := unix.MemfdCreate("curfew-settings", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("create settings file: %w", err)
	}
	f := os.NewFile(uintptr(fd), "curfew-settings")
	_, err = f.WriteAt(s.Content, 0) // keeps the offset at 0 for the reader
	if err == nil {
		_, err = unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_WRITE|unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_SEAL)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("write settings file: %w", err), f.Close())
	}
	return f, nil
}
