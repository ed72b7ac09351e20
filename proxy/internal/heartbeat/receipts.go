// SPDX-License-Identifier: Apache-2.0

package heartbeat

import (
	"cmp"
	"time"
)

const (
	// answerTime is how long data of the server is a direct answer. A client that goes on after that is a job at work.
	answerTime = 100 * time.Millisecond
	// receiptTime is how long a receipt can take, also from a far client. A later one has followed some work.
	receiptTime = 2 * time.Second
)

// receiptFinder finds the receipts with which a client automatically confirms the events of a watch.
//
// By its time alone, a receipt looks like the next request of a script that has waited for a slow answer. So it must
// also have the exact size of a receipt, in a protocol that fits the connection.
type receiptFinder struct {
	greeting int           // the size of the client's first message
	kinds    []receiptKind // that fit the connection

	spoke time.Duration // when the client last sent anything but a heartbeat
	until time.Duration // a receipt can come until then

	// Each side sends until the other takes its turn.
	sent     int // by the client in its present turn
	received int // from the server in its last turn
	sinceUse int // from the server since the client's last use

	size  int // of the last single receipt
	event int // the size of the smallest event that has had one
}

// fromServer notes n bytes of the server.
func (f *receiptFinder) fromServer(now time.Duration, n int) {
	if f.received == 0 {
		f.kinds = kindsByGreetings(f.greeting, n)
	}

	if f.sent > 0 {
		if kinds := kindsByPing(f.sent, n); kinds != nil {
			f.kinds = kinds
		}
		f.sent = 0
		f.received = 0
	}
	f.received += n
	f.sinceUse += n

	if now-f.spoke > answerTime {
		f.until = now + receiptTime
	}
}

// fromClient notes n bytes of the client, and reports whether they are receipts.
func (f *receiptFinder) fromClient(now time.Duration, n int) bool {
	f.greeting = cmp.Or(f.greeting, n)
	f.sent += n

	continues := f.sent > n && f.sinceUse > 0
	switch {
	case continues && f.isReceipt(f.sent): // its second part; gRPC can put a ping off for seconds
	case now >= f.until:
		return false
	case f.isReceipt(n):
		f.size = n
		if f.received > n && (f.event == 0 || f.received < f.event) {
			f.event = f.received
		}
	case f.event > 0 && n%f.size == 0 && n/f.size <= f.received/f.event: // one for each event of a burst
	default:
		return false
	}

	f.spoke = now
	return true
}

func (f *receiptFinder) isReceipt(size int) bool {
	for _, kind := range f.kinds {
		if size == kind.size && f.sinceUse >= kind.confirms {
			return true
		}
	}
	return false
}

// noteUse notes that the client's last bytes were neither receipts nor a heartbeat.
func (f *receiptFinder) noteUse(now time.Duration) {
	f.spoke = now
	f.sinceUse = 0
}
