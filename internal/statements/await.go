// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Listens reports whether a relay keeps its upstream's socket after it has reported that statements may still run. Call
// it after session.Canceller.Cancel.
func Listens(relay session.Relay) bool {
	listener, ok := relay.(interface{ Listens() bool })
	return ok && listener.Listens()
}

// Renew notes that the server still holds the connection of an entry, so that its Lifetime begins anew. It returns
// false if the entry is not listed any more.
func (l *List) Renew(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	it := l.listedLocked(key)
	if it == nil {
		return false
	}

	if time.Until(it.Until) < Lifetime-maxPause {
		it.Until = time.Now().Add(Lifetime)
		l.saveLocked(it)
	}
	return true
}

// Update is Add for an entry that was listed. It does not bring back one that was cleared meanwhile.
func (l *List) Update(e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.updateLocked(e)
}

func (l *List) updateLocked(e Entry) {
	if l.listedLocked(e.Key) != nil {
		l.addLocked(e, 0)
	}
}

// listedLocked returns nil if an entry is gone. After Retire, only its file shows that.
func (l *List) listedLocked(key string) *item {
	it := l.items[key]
	if it == nil || !it.saved || !l.retired.Load() {
		return it
	}

	if _, err := os.Stat(l.pathOf(key)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return it
}
