// SPDX-License-Identifier: Apache-2.0

// Package keyhome records the host on which a node or connector generated its key, so that a clone of the host doesn't
// use that key. It never touches the key itself.
//
// A clone that keeps all of the original's IDs is only detected by a node that sees both. A snapshot that's resumed
// with its memory is indistinguishable from the original.
package keyhome

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// File is the name of the note, in the directory of the key.
const File = "home.json"

// The files with the IDs of a Linux host. Only root can read the first.
const (
	HardwareID = "/sys/class/dmi/id/product_uuid"
	SystemID   = "/etc/machine-id"
)

// Host identifies a computer. A field is empty if it is unknown.
type Host struct {
	Hardware string `json:"hardware,omitempty"` // of the board or the virtual machine
	System   string `json:"system,omitempty"`   // of the installation; a disk image may have it
}

// HashOf returns a hash of the ID in a file, which is confidential, or "" if the host has none.
func HashOf(path string) string {
	id, err := os.ReadFile(path)
	text := strings.TrimSpace(string(id))
	if err != nil || text == "" {
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte("curfew host "+text)))
}

// Home is the content of File.
type Home struct {
	Host
	Inode   uint64 `json:"inode"`   // of the directory; a copy of the files has another one
	Address string `json:"address"` // a member's cluster address, or the name of a connector's host
	// FirstAddress is the name that a connector's host had when the key was made, if that is not Address.
	FirstAddress string `json:"first_address,omitempty"`
}

// WhyCopy returns why a key that was at h is a copy now, or "". The same files may move to another address, and a
// backup may replace them at the same address.
func (h Home) WhyCopy(now Home) string {
	before := h.System
	after := now.System
	if h.Hardware != "" && now.Hardware != "" { // some systems make a new ID at each boot
		before = h.Hardware
		after = now.Hardware
	}

	switch {
	case h == Home{}:
		return ""
	case before != "" && after != "" && before != after:
		return "from another host"
	case h.Inode != now.Inode && !strings.EqualFold(h.Address, now.Address):
		return "from " + h.Address
	}
	return ""
}

// Read returns the zero Home if there is no file.
func Read(path string) (h Home, err error) {
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return h, err
	}

	if err := json.Unmarshal(body, &h); err != nil {
		return h, fmt.Errorf("%s: %w; delete the file, unless this host is a copy of another one", path, err)
	}
	return h, nil
}

// Write replaces a file.
func (h Home) Write(path string) error {
	body, _ := json.Marshal(h) // strings and numbers: never fails
	return atomicfile.Write(path, body)
}
