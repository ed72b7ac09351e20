// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Each request has a connection of its own, so nothing has to be handed over in an upgrade. A request is a header in
// little-endian order, then header.Logins numbers of 8 bytes, then header.Owner bytes. The answer is JSON.

const (
	version = 1
	// maxLogins limits the logins in a request. The kernel has no room for more.
	maxLogins = 16384
	// maxPatience limits the time for which a request waits for processes.
	maxPatience = time.Minute
)

type verb uint8

const (
	verbClaim     verb = 1 + iota // it carries the socket; uses service, login, owner and deadline
	verbUpdate                    // uses login, owner and deadline
	verbKill                      // uses logins
	verbTerminate                 // uses logins
	verbList                      // first waits for logins, for the time in patience
	verbRunning                   // like verbList, with the processes
)

type header struct {
	Version  uint8
	Verb     verb
	Owner    uint16
	Logins   uint32
	Login    uint64
	Deadline int64 // CLOCK_BOOTTIME in ns
	Patience int64 // ns
	Service  [64]byte
}

type request struct {
	verb     verb
	service  string
	login    uint64
	owner    []byte
	deadline session.Instant
	logins   []uint64
	patience time.Duration
}

type answer struct {
	Error  string   `json:"error,omitempty"`
	Login  uint64   `json:"login,omitempty"`
	Logins []Status `json:"logins,omitempty"`
}

func (r request) encode() []byte {
	h := header{
		Version: version, Verb: r.verb, Owner: uint16(len(r.owner)), Logins: uint32(len(r.logins)),
		Login: r.login, Deadline: int64(r.deadline), Patience: int64(r.patience),
	}
	copy(h.Service[:], r.service)

	message, _ := binary.Append(nil, binary.LittleEndian, &h) // fails only for types without a fixed size
	for _, login := range r.logins {
		message = binary.LittleEndian.AppendUint64(message, login)
	}
	return append(message, r.owner...)
}

func readRequest(from io.Reader) (request, error) {
	var h header
	if err := binary.Read(from, binary.LittleEndian, &h); err != nil {
		return request{}, fmt.Errorf("read the request: %w", err)
	}
	switch {
	case h.Version != version:
		return request{}, errors.New("the request is from a different version of Curfew; restart the agent")
	case int(h.Owner) > procmark.MaxOwner || h.Logins > maxLogins:
		return request{}, fmt.Errorf("a request with %d logins and an owner of %d bytes", h.Logins, h.Owner)
	}

	r := request{
		verb: h.Verb, service: unix.ByteSliceToString(h.Service[:]), login: h.Login,
		deadline: session.Instant(h.Deadline), patience: min(time.Duration(h.Patience), maxPatience),
		logins: make([]uint64, h.Logins), owner: make([]byte, h.Owner),
	}
	err := binary.Read(from, binary.LittleEndian, r.logins)
	if err == nil {
		_, err = io.ReadFull(from, r.owner)
	}
	if err != nil {
		return request{}, fmt.Errorf("read the request: %w", err)
	}
	return r, nil
}
