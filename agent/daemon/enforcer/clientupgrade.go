// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import "os"

// Handovers returns a channel with a socket for each upgrade. It leads to the new proxy process, and ends if that fails
// before the commit. The receiver must close it.
func (c *Client) Handovers() <-chan *os.File { return c.links }

// linked passes on the socket of a message. If there is none, because descriptors are short, the new process gives up.
func (c *Client) linked(rights []byte) {
	link, err := receivedFile(rights)
	if err != nil {
		return
	}
	select {
	case earlier := <-c.links: // its upgrade has failed
		_ = earlier.Close() // never used
	default:
	}
	c.links <- link // has room: only this goroutine sends
}

// Retire returns a channel that is closed at the commit of an upgrade. Then the proxy process must give its sessions
// to the new one, call Retired, and exit when its connections have ended.
func (c *Client) Retire() <-chan struct{} { return c.retire }

// Retired tells the enforcer that this process sends no more audit records.
func (c *Client) Retired() error { return c.send(&message{typ: typeRetired}) }

// Prepared asks for the commit, in the new process of an upgrade. The note is for operators, and is cut at 1,023 bytes.
func (c *Client) Prepared(note string) error {
	if err := c.send(&message{typ: typeAccepted, text: printable(note)}); err != nil {
		return err
	}
	return c.send(&message{typ: typePrepared})
}

// GiveUp tells the enforcer why the new process of an upgrade is about to exit.
func (c *Client) GiveUp(why error) error {
	return c.send(&message{typ: typeRefused, text: printable(why.Error())})
}
