// SPDX-License-Identifier: Apache-2.0

// Package trail stores the audit log as JSON Lines files that only root can write. The privileged process appends
// records without interpreting them. Each line includes the hash of the previous line, so a changed, missing, or moved
// line can be detected.
//
//	{"n":7,"prev":"<SHA-256 of line 6>","record":{...}}
//
// The head file holds the number and hash of the last line and the number of the first, so lines missing from either
// end can also be detected.
package trail

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

const (
	segmentPrefix = "audit-"
	segmentSuffix = ".jsonl"
	headFile      = "head"

	// MaxRecord is the maximum length of a record in bytes.
	MaxRecord = 120 << 10
)

// format covers the lines, their records and the head.
var format = atomicfile.Format{Name: "audit", Version: 1, Mode: 0o644} // the proxy process reads it, too

// digest is the SHA-256 of a line without its newline.
type digest [sha256.Size]byte

func (d digest) String() string { return hex.EncodeToString(d[:]) }

// MarshalText implements encoding.TextMarshaler.
func (d digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *digest) UnmarshalText(b []byte) error {
	if len(b) != 2*len(d) {
		return fmt.Errorf("hash of %d digits", len(b))
	}
	_, err := hex.Decode(d[:], b)
	return err
}

// line is a line of a file.
type line struct {
	N      uint64          `json:"n"` // counts from 1
	Prev   digest          `json:"prev"`
	Record json.RawMessage `json:"record"`
}

// position is the end of the chain: the last line, and its hash.
type position struct {
	N    uint64 `json:"n"`
	Hash digest `json:"hash"`
}

// appendNextStart appends what the line after p has before its record.
func (p position) appendNextStart(text []byte) []byte {
	text = strconv.AppendUint(append(text, `{"n":`...), p.N+1, 10)
	text = hex.AppendEncode(append(text, `,"prev":"`...), p.Hash[:])
	return append(text, `","record":`...)
}

// segments returns the names of the files in the order of their lines.
func segments(dir string) ([]string, error) {
	names, err := filepath.Glob(filepath.Join(dir, segmentPrefix+"*"+segmentSuffix))
	slices.Sort(names) // the numbers in them have leading zeros
	return names, err
}

func segmentName(dir string, first uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%s%012d%s", segmentPrefix, first, segmentSuffix))
}

// firstIn returns the number of the first line of a segment, which is in its name.
func firstIn(name string) uint64 {
	digits := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(name), segmentPrefix), segmentSuffix)
	n, _ := strconv.ParseUint(digits, 10, 64) // zero for a file that no agent has written
	return n
}
