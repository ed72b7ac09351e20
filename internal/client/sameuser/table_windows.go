// SPDX-License-Identifier: Apache-2.0

package sameuser

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/windows"
)

var getExtendedTCPTable = windows.NewLazySystemDLL("iphlpapi.dll").NewProc("GetExtendedTcpTable")

// ownerModuleAll is TCP_TABLE_OWNER_MODULE_ALL. The table of connections can lack those that are half closed.
const ownerModuleAll = 8

// stateListen is a value of MIB_TCP_STATE.
const stateListen = 2

// The values of MIB_TCP_STATE for a socket whose peer has not closed.
const (
	stateEstablished = 5
	stateFinWait1    = 6
	stateFinWait2    = 7
)

// binding says which process has bound a socket, and when.
type binding struct {
	PID uint32
	At  windows.Filetime
}

// tablePort is a port in network byte order, in the first two bytes.
type tablePort [4]byte

func (p tablePort) at(ip []byte) netip.AddrPort {
	address, _ := netip.AddrFromSlice(ip) // it has 4 or 16 bytes
	return netip.AddrPortFrom(address, binary.BigEndian.Uint16(p[:]))
}

// row4 is MIB_TCPROW_OWNER_MODULE.
type row4 struct {
	State      uint32
	Local      [4]byte
	LocalPort  tablePort
	Remote     [4]byte
	RemotePort tablePort
	Binding    binding
	_          [16]uint64
}

// row6 is MIB_TCP6ROW_OWNER_MODULE.
type row6 struct {
	Local      [16]byte
	_          uint32
	LocalPort  tablePort
	Remote     [16]byte
	_          uint32
	RemotePort tablePort
	State      uint32
	Binding    binding
	_          [16]uint64
}

type socket struct {
	binding
	state uint32
}

// sockets has the open connections of all users.
type sockets map[flow]socket

func listSockets() (sockets, error) {
	found := sockets{}
	if err := eachSocket(found.add); err != nil {
		return nil, err
	}
	return found, nil
}

// WildcardPorts returns the ports at which a program of any user listens on all addresses.
func WildcardPorts() (map[int]bool, error) {
	ports := map[int]bool{}
	err := eachSocket(func(local, _ netip.AddrPort, s socket) {
		if s.state == stateListen && local.Addr().IsUnspecified() {
			ports[int(local.Port())] = true
		}
	})
	return ports, err
}

// eachSocket calls use for all TCP sockets of the computer.
func eachSocket(use func(local, remote netip.AddrPort, s socket)) error {
	rows4, err := readTable[row4](windows.AF_INET)
	if err != nil {
		return fmt.Errorf("list the IPv4 sockets: %w", err)
	}
	rows6, err := readTable[row6](windows.AF_INET6)
	if err != nil && !errors.Is(err, windows.ERROR_NOT_SUPPORTED) { // IPv6 can be turned off
		return fmt.Errorf("list the IPv6 sockets: %w", err)
	}

	for _, r := range rows4 {
		use(r.LocalPort.at(r.Local[:]), r.RemotePort.at(r.Remote[:]), socket{r.Binding, r.State})
	}
	for _, r := range rows6 {
		use(r.LocalPort.at(r.Local[:]), r.RemotePort.at(r.Remote[:]), socket{r.Binding, r.State})
	}
	return nil
}

func (s sockets) add(local, remote netip.AddrPort, added socket) {
	switch added.state {
	case stateEstablished, stateFinWait1, stateFinWait2:
		s[newFlow(local, remote)] = added
	}
}

// readTable returns the TCP sockets of an address family.
func readTable[Row row4 | row6](family uintptr) ([]Row, error) {
	const (
		header   = 8 // the number of rows, and padding
		unsorted = 0
		attempts = 5
	)
	if err := getExtendedTCPTable.Find(); err != nil {
		return nil, err
	}

	size := uint32(64 << 10)
	for range attempts {
		table := make([]byte, size)
		code, _, _ := getExtendedTCPTable.Call(uintptr(unsafe.Pointer(&table[0])), uintptr(unsafe.Pointer(&size)),
			unsorted, family, ownerModuleAll, 0)

		switch err := windows.Errno(uint32(code)); err {
		case windows.ERROR_SUCCESS:
			rows := make([]Row, binary.LittleEndian.Uint32(table))
			_, err := binary.Decode(table[header:], binary.LittleEndian, rows)
			return rows, err
		case windows.ERROR_INSUFFICIENT_BUFFER:
			size *= 2 // twice what the table needs now, because it can grow
		default:
			return nil, err
		}
	}
	return nil, windows.ERROR_INSUFFICIENT_BUFFER
}
