// SPDX-License-Identifier: Apache-2.0

package tunnelhello

import (
	"crypto/tls"
	"strconv"
	"strings"
	"time"
)

// A client that can tell when somebody uses its computer offers one more protocol: the mark, with the seconds since
// the last input. A node at which the person counts for the service chooses that protocol. The tunnel is then watched,
// and the client must report input. All other nodes, also those of earlier releases, choose a usual protocol.
const watchedPrefix = "curfew-watched-"

// AgeStep is the precision of a mark. It is coarse, because a hello is not encrypted.
const AgeStep = 10 * time.Second

// Watched returns the mark for the time since the last input. It rounds down, so that no user is cut early.
func Watched(age time.Duration) string {
	seconds := max(age, 0).Truncate(AgeStep) / time.Second
	return watchedPrefix + strconv.FormatInt(int64(seconds), 10)
}

// ParseWatched returns the time since the last input, if a protocol is a mark.
func ParseWatched(protocol string) (age time.Duration, ok bool) {
	number, ok := strings.CutPrefix(protocol, watchedPrefix)
	if !ok {
		return 0, false
	}

	seconds, err := strconv.ParseUint(number, 10, 32) // 136 years fit into a Duration
	return time.Duration(seconds) * time.Second, err == nil
}

// IsWatched reports whether a protocol is a mark.
func IsWatched(protocol string) bool {
	_, ok := ParseWatched(protocol)
	return ok
}

// WatchedOf returns the mark of a hello, or "".
func WatchedOf(hello *tls.ClientHelloInfo) string {
	for _, protocol := range hello.SupportedProtos {
		if IsWatched(protocol) {
			return protocol
		}
	}
	return ""
}
