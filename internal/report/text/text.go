// SPDX-License-Identifier: Apache-2.0

// Package text formats values for people at a terminal.
package text

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Bytes formats a number of bytes.
func Bytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%dB", n)
	}
	f, i := float64(n), 0
	for f >= unit && i < len("KMGTPE") {
		f /= unit
		i++
	}
	return fmt.Sprintf("%.1f%ciB", f, "KMGTPE"[i-1])
}

// Count formats a number with its noun.
func Count(n int, noun string) string { return listing.Count(n, noun) }
