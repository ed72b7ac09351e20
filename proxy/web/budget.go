// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"sync"
)

// The limits on connections bound the memory of one request on each connection. With HTTP/2, a connection has hundreds,
// and header compression lets a few bytes stand for 64 KiB. So each further request counts against a budget of the
// person that the connection belongs to. A connection that belongs to nobody is limited by conn.limit.

const (
	// personBudget is the memory for the further requests of one person, in bytes: about 1,800 ordinary ones.
	personBudget = 32 << 20
	// requestOverhead is the memory of a request without its header and body. Most of it is the stack.
	requestOverhead = 16 << 10
	// ordinaryRequest is the memory up to which requests are so alike that h2limit may take one for another.
	ordinaryRequest = requestOverhead * 3 / 2
	// fieldOverhead is the memory of a header field without its name and value (RFC 9113, section 6.5.2).
	fieldOverhead = 32
)

type person struct{ issuer, subject string }

// budgets counts the memory of requests. The zero value is ready. It is safe for concurrent use.
type budgets struct {
	mu   sync.Mutex
	used map[person]int // bytes; only of people with requests under way
}

// take returns false, and counts nothing, if the person's budget is too small.
func (b *budgets) take(p person, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used[p]+size > personBudget {
		return false
	}
	if b.used == nil {
		b.used = map[person]int{}
	}
	b.used[p] += size
	return true
}

func (b *budgets) give(p person, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used[p] -= size
	if b.used[p] == 0 {
		delete(b.used, p)
	}
}

// reserveBuffer lets a connection fill its receiveBuffer. It returns nil for a stranger, and if the budget is too small.
// Uploads have budgets of their own, so that they never cause the refusal of a request.
func (b *budgets) reserveBuffer(owner *person) (release func()) {
	const size = receiveBuffer - freeBuffer
	if owner == nil || !b.take(*owner, size) {
		return nil
	}
	return func() { b.give(*owner, size) }
}

// memoryOf estimates the bytes that a request can hold. The header counts twice, because the application gets a copy.
func memoryOf(r *http.Request) int {
	header := len(r.Method) + len(r.Host) + len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			header += fieldOverhead + len(name) + len(value)
		}
	}
	for name := range r.Trailer {
		header += fieldOverhead + len(name)
	}
	return requestOverhead + 2*header + int(min(max(r.ContentLength, 0), maxHeldBody))
}

// withinBudget calls respond, unless the request is too much for the budget of the connection's owner. A request counts
// until the client has taken its response. The caller must arrange that, and then call give, unless that is nil.
func (s *Server) withinBudget(c *conn, w http.ResponseWriter, r *http.Request, respond func()) (give func()) {
	owner := c.owner.Load()
	if r.ProtoMajor != 2 || c.firstStream.Swap(false) || owner == nil {
		respond()
		return nil
	}
	size := memoryOf(r)
	if !s.budgets.take(*owner, size) {
		s.Log.Debug("request refused: the user has too many in progress", "subject", owner.subject, "host", r.Host)
		panic(http.ErrAbortHandler) // resets the stream; an answer could wait for the client
	}
	defer func() {
		if give == nil {
			s.budgets.give(*owner, size)
		}
	}()
	respond()
	if size <= ordinaryRequest && c.streams != nil {
		return func() { s.budgets.give(*owner, size) }
	}
	_ = http.NewResponseController(w).Flush() // waits for a client that does not read; fails if it has gone
	return nil
}
