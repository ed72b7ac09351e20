// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// MaxOwner is the largest size of Login.Owner in bytes.
const MaxOwner = len(marksOwner{}.Data)

// Login is the record of one session's connections to one service.
type Login struct {
	ID       uint64 // unique until the next boot
	Service  string
	Owner    []byte          // what the proxy process says about the session
	Ended    session.Instant // zero before Marks.End
	Forks    uint64          // of processes and threads
	Lost     uint64          // forks whose child has got no mark
	Accounts []uint32        // the first Unix users as which it has run commands, also without marks
}

// Claim ties sshd's end of a connection to a login.
type Claim struct {
	Login  uint64
	Socket session.Socket
}

// Put adds the record of a login, or replaces its service and owner.
func (m *Marks) Put(id uint64, service string, owner []byte) error {
	record := marksOwner{Size: uint32(len(owner))}
	copy(record.Service[:], service)
	if copy(record.Data[:], owner) < len(owner) {
		return fmt.Errorf("login owner is %d bytes long", len(owner))
	}

	if err := m.maps.Owners.Put(&id, &record); errors.Is(err, unix.E2BIG) {
		return fmt.Errorf("this host is already tracking processes for %d sessions", m.maps.Owners.MaxEntries())
	} else if err != nil {
		return fmt.Errorf("store a login: %w", err)
	}

	err := m.maps.Counts.Update(&id, &marksCounts{}, ebpf.UpdateNoExist)
	if err != nil && !errors.Is(err, ebpf.ErrKeyExist) {
		return fmt.Errorf("store a login: %w", err)
	}
	return nil
}

// Login returns one record. Found is false if there is none.
func (m *Marks) Login(id uint64) (l Login, found bool, err error) {
	var owner marksOwner
	if err := m.maps.Owners.Lookup(&id, &owner); err != nil {
		return l, false, unlessMissing("read a login", err)
	}

	var counts marksCounts
	var ended uint64
	var accounts marksAccounts
	err = errors.Join(
		unlessMissing("read a login's counters", m.maps.Counts.Lookup(&id, &counts)),
		unlessMissing("read a login's termination state", m.maps.Ended.Lookup(&id, &ended)),
		unlessMissing("access a login's accounts", m.maps.Accounts.Lookup(&id, &accounts)))

	data := owner.Data[:min(int(owner.Size), MaxOwner)]
	return Login{
		ID: id, Service: unix.ByteSliceToString(owner.Service[:]), Owner: append([]byte(nil), data...),
		Ended: session.Instant(ended), Forks: counts.Forks, Lost: counts.Lost,
		Accounts: accounts.Uids[:min(int(accounts.Count), len(accounts.Uids))],
	}, err == nil, err
}

// Logins returns all records, in no order.
func (m *Marks) Logins() ([]Login, error) {
	ids, err := keysOf(m.maps.Owners)
	if err != nil {
		return nil, err
	}

	var all []Login
	for id := range ids {
		l, found, err := m.Login(id)
		if err != nil {
			return nil, err
		}
		if found {
			all = append(all, l)
		}
	}
	return all, nil
}

// End makes the kernel kill each process of a login that executes a program. That cannot be undone.
func (m *Marks) End(id uint64, now session.Instant) error {
	err := m.maps.Ended.Update(&id, new(uint64(now)), ebpf.UpdateNoExist)
	if err != nil && !errors.Is(err, ebpf.ErrKeyExist) {
		return fmt.Errorf("terminate a login: %w", err)
	}
	return nil
}

// Delete deletes the record of a login. Its marks then mean nothing.
func (m *Marks) Delete(id uint64) error {
	for _, records := range []*ebpf.Map{m.maps.Counts, m.maps.Ended, m.maps.Owners} { // Logins finds what an error leaves
		if err := unlessMissing("delete a login", records.Delete(&id)); err != nil {
			return err
		}
	}
	return unlessMissing("access a login's accounts", m.maps.Accounts.Delete(&id))
}

// Claim makes the kernel mark what sshd starts for a socket. A socket can be claimed only once.
func (m *Marks) Claim(c Claim) error {
	local, remote := c.Socket.Tuple.Local, c.Socket.Tuple.Remote
	record := marksClaim{
		Login:     c.Login,
		LocalAddr: local.Addr().As16(), LocalPort: local.Port(),
		RemoteAddr: remote.Addr().As16(), RemotePort: remote.Port(),
	}

	if err := m.maps.Claims.Update(&c.Socket.Cookie, &record, ebpf.UpdateNoExist); err != nil {
		return fmt.Errorf("store a claim: %w", err)
	}
	return nil
}

// Claims returns all claims, in no order.
func (m *Marks) Claims() ([]Claim, error) {
	cookies, err := keysOf(m.maps.Claims)
	if err != nil {
		return nil, err
	}

	var all []Claim
	for cookie := range cookies {
		var record marksClaim
		if err := m.maps.Claims.Lookup(&cookie, &record); errors.Is(err, ebpf.ErrKeyNotExist) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("read a claim: %w", err)
		}

		tuple := session.Tuple{
			Local:  netip.AddrPortFrom(netip.AddrFrom16(record.LocalAddr).Unmap(), record.LocalPort),
			Remote: netip.AddrPortFrom(netip.AddrFrom16(record.RemoteAddr).Unmap(), record.RemotePort),
		}
		all = append(all, Claim{Login: record.Login, Socket: session.Socket{Tuple: tuple, Cookie: cookie}})
	}
	return all, nil
}

// Release deletes the claim of a socket.
func (m *Marks) Release(cookie uint64) error {
	return unlessMissing("delete a claim", m.maps.Claims.Delete(&cookie))
}

// keysOf returns a set, because the kernel begins again if another caller deletes the current key.
func keysOf(records *ebpf.Map) (map[uint64]bool, error) {
	keys := map[uint64]bool{}
	var previous any
	for {
		var key uint64
		if err := records.NextKey(previous, &key); err != nil {
			return keys, unlessMissing("list records", err)
		}
		keys[key] = true
		previous = &key
	}
}

// unlessMissing returns nil for a missing key, and adds the operation to any other error.
func unlessMissing(operation string, err error) error {
	if err == nil || errors.Is(err, ebpf.ErrKeyNotExist) {
		return nil
	}
	return fmt.Errorf("%s: %w", operation, err)
}
