// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// This file reads single lines of the audit trail, faster than package json can. It opens no file.

// Line is a line of the trail, without its hash.
type Line struct {
	N      uint64 // counts from 1
	Record api.AuditRecord
}

// DecodeLine reads a whole line. It reports whether the line has a record.
func DecodeLine(text []byte) (l Line, ok bool) {
	err := json.Unmarshal(text, &l)
	return l, err == nil && !l.Record.Time.IsZero()
}

// TimeOfLine returns the number and the time of a line. It does not check the rest of the line.
func TimeOfLine(text []byte) (n uint64, at time.Time, ok bool) {
	n, at, _, ok = beginning(text)
	if ok {
		return n, at, true
	}

	l, ok := DecodeLine(text)
	return l.N, l.Record.Time, ok
}

// beginning reads what all releases write first: the number, the hash and the time. Rest follows the time.
func beginning(text []byte) (n uint64, at time.Time, rest []byte, ok bool) {
	const hashLength = 64

	rest, hasNumber := bytes.CutPrefix(text, []byte(`{"n":`))
	digits, rest, _ := bytes.Cut(rest, []byte(`,"prev":"`))
	n, err := strconv.ParseUint(string(digits), 10, 64)
	if !hasNumber || err != nil || len(rest) < hashLength {
		return 0, at, nil, false
	}

	rest, hasTime := bytes.CutPrefix(rest[hashLength:], []byte(`","record":{"time":"`))
	stamp, rest, _ := bytes.Cut(rest, []byte(`"`))
	ok = hasTime && at.UnmarshalText(stamp) == nil && !at.IsZero()
	return n, at, rest, ok
}

// Skim is Decode, and fast for the records of connections and sessions. Their texts share the memory of one copy of
// the line, so clone a text to keep it.
func Skim(text []byte) (l Line, ok bool) {
	var rest []byte
	l.N, l.Record.Time, rest, ok = beginning(text)
	if ok && bytes.IndexByte(rest, '\\') < 0 && readFields(string(rest), &l.Record) {
		return l, true
	}
	return DecodeLine(text)
}

// readFields reads the fields after the time, which have no escapes. It gives up at all that is unusual.
func readFields(rest string, r *api.AuditRecord) bool {
	for rest != "}}" {
		field, isField := strings.CutPrefix(rest, `,"`)
		name, value, _ := strings.Cut(field, `"`)
		if !isField || len(value) < len(`:""`) || value[0] != ':' {
			return false
		}

		var ok bool
		rest, ok = readValue(name, value[1:], r)
		if !ok {
			return false
		}
	}
	return true
}

// readValue reads the value of a field from the beginning of a text.
func readValue(name, text string, r *api.AuditRecord) (rest string, ok bool) {
	switch {
	case text[0] == '"':
		value, rest, closed := strings.Cut(text[1:], `"`)
		return rest, closed && setText(name, value, r)
	case name == "repeats":
		var repeats api.AuditedRepeats
		end := strings.IndexByte(text, '}') + 1
		err := json.Unmarshal([]byte(text[:end]), &repeats)
		r.Repeats = repeats
		return text[end:], err == nil
	case name == "groups":
		r.Groups = new([]string)
		return readList(text, r.Groups)
	case name == "grants":
		r.Grants = new([]string)
		return readList(text, r.Grants)
	}
	return "", false
}

func readList(text string, list *[]string) (rest string, ok bool) {
	end := strings.IndexByte(text, ']') + 1
	err := json.Unmarshal([]byte(text[:end]), list)
	return text[end:], err == nil
}

func setText(name, value string, r *api.AuditRecord) bool {
	var err error
	switch name {
	case "node":
		r.Node = value
	case "action":
		r.Action = value
	case "by":
		r.By = value
	case "subject":
		r.Subject = value
	case "session":
		err = r.Session.UnmarshalText([]byte(value))
	case "service":
		r.Service = value
	case "source":
		r.Source, err = netip.ParseAddrPort(value)
	case "reason":
		r.Reason = value
	case "message":
		r.Message = value
	case "decision_id":
		r.Decision = value
	case "issuer":
		r.Issuer = value
	case "user_name":
		r.UserName = value
	case "upn":
		r.UPN = value
	case "email":
		r.Email = value
	case "account":
		r.Account = value
	default:
		return false
	}
	return err == nil
}
