// SPDX-License-Identifier: Apache-2.0

package heartbeat

import "time"

const (
	// answerTime is how long data of the server is a direct answer. A client that goes on after that is a job at work.
	answerTime = 100 * time.Millisecond
	// receiptTime is how long a receipt can take, also from a far client. A later one has followed some work.
	receiptTime = 2 * time.Second
)

// receiptFinder finds the receipts with which a client automatically confirms the events of a watch.
//
// By its time alone, a receipt looks like a key in a busy terminal, or like the next request of a script that has waited
// for a slow answer. So it must also have the exact size of a receipt, in a protocol that fits the connection.
type receiptFinder struct {
	greeting int           // the size of the client's first message
	tls      bool          // the greetings could be those of TLS
	kinds    []receiptKind // that fit the connection

	spoke time.Duration // when the client last sent anything but a heartbeat
	until time.Duration // a receipt can come until then

	// Each side sends until the other takes its turn.
	turns       int // of the server
	sent        int // bytes of the client in its present turn
	unconfirmed int // bytes of the server since the client's last use, less receiptKind.confirms for each receipt
}

// fromServer notes n bytes of the server.
func (f *receiptFinder) fromServer(now time.Duration, n int) {
	isAnswer := now-f.spoke <= answerTime
	if f.turns == 0 || f.sent > 0 {
		f.beginServerTurn(n)
	}
	f.unconfirmed += n

	if !isAnswer {
		f.until = now + receiptTime
	}
}

// beginServerTurn also learns the protocol from the turn's first n bytes.
func (f *receiptFinder) beginServerTurn(n int) {
	f.turns++
	if f.turns == 1 {
		f.tls = mayBeTLS(f.greeting, n)
		f.kinds = kindsByGreetings(f.greeting, n)
	} else if kinds := kindsByExchange(f.tls, f.turns, f.sent, n); kinds != nil {
		f.kinds = kinds
	}
	f.sent = 0
}

// fromClient notes n bytes of the client, and reports whether they are receipts.
func (f *receiptFinder) fromClient(now time.Duration, n int) bool {
	if f.turns == 0 {
		f.greeting += n
	}
	f.sent += n

	inTime := now < f.until
	continues := f.sent > n && f.unconfirmed > 0
	switch {
	case inTime && f.takeReceipt(n):
	case continues && f.takeReceipt(f.sent): // its second part; gRPC can put a ping off for seconds
	default:
		return false
	}

	f.spoke = now
	return true
}

// takeReceipt reports whether a receipt of this size is due, and notes the data that it confirms.
func (f *receiptFinder) takeReceipt(size int) bool {
	for _, kind := range f.kinds {
		if size == kind.size && f.unconfirmed >= kind.confirms {
			f.unconfirmed -= kind.confirms
			return true
		}
	}
	return false
}

// noteUse notes that the client's last bytes were neither receipts nor a heartbeat.
func (f *receiptFinder) noteUse(now time.Duration) {
	f.spoke = now
	f.unconfirmed = 0
}
