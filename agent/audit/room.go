// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"encoding/json"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	// maxPerRecord limits the sessions, the connections and the locked users in a record.
	maxPerRecord = 25
	// recordSize is the size at which an order gets another record, in bytes. By default rsyslog cuts a message at 8 kB.
	recordSize = 7500
)

// room is what is left of a record. An empty record takes one item of any size.
type room struct {
	bytes int
	empty bool
}

// roomBeside returns the bytes that a record has for lists.
func roomBeside(r *api.AuditRecord) int { return max(recordSize-sizeOf(r), recordSize/4) }

// fill takes the items that fit from the beginning of a list.
func fill[T any](left *room, list *[]T) (taken []T) {
	for n := 0; n < min(len(*list), maxPerRecord); n++ {
		size := sizeOf(&(*list)[n]) + len(",")
		if size > left.bytes && !left.empty {
			break
		}
		*left, taken = room{bytes: left.bytes - size}, (*list)[:n+1]
	}
	*list = (*list)[len(taken):]
	return taken
}

// sessionOverhead is at least the size of an api.AuditedSession without the names in it.
const sessionOverhead = 100

// sizeOf returns at least the size of a value as JSON.
func sizeOf(v any) int {
	if s, ok := v.(*api.AuditedSession); ok { // there can be a million
		return sessionOverhead + escapedSize(s.Subject, s.Issuer, s.UserName, s.UPN, s.Email)
	}
	text, _ := json.Marshal(v) // all types have a JSON form
	return len(text)
}

// escapedSize returns at least the size of texts within JSON strings.
func escapedSize(texts ...string) (size int) {
	for _, text := range texts {
		for _, c := range text {
			if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
				size += len(`\u0000`)
			} else {
				size++
			}
		}
	}
	return size
}
