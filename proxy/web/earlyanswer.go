// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// This file has the handler's part of an upload: how the response and the connection end.

// noteResponse keeps a success from looking complete before the upload is. Clients such as curl would stop sending.
func (u *upload) noteResponse(r *http.Response) {
	u.status = r.StatusCode
	if u.accepted() && !u.complete.Load() || u.interrupted() || u.abandoned() {
		r.Header.Del("Content-Length")
	}
}

// accepted reports whether the application has answered with a success, and has not got the whole body yet.
func (u *upload) accepted() bool {
	return u.socket != nil && u.status/100 == 2 && u.sending.Err() == nil
}

// interrupted reports whether the answer is a success, although the body has failed or policy has ended the request.
func (u *upload) interrupted() bool {
	return u.socket != nil && u.status/100 == 2 && (u.failed.Load() || u.ended.Load())
}

// abandoned reports whether the answer is a success, although the application has not taken the whole body.
func (u *upload) abandoned() bool { return u.status/100 == 2 && u.dropped.Load() && !u.unasked }

// finish follows a complete response. A success must not look complete if its upload is not.
func (u *upload) finish(w http.ResponseWriter) {
	stalled := u.accepted() && (!u.detach() || !u.sendRest(w)) // without detach, the socket is being closed
	if stalled || u.interrupted() {
		u.conn.cutShort.Store(true)
		panic(http.ErrAbortHandler)
	}
	if u.abandoned() {
		u.flushSuccess(w)
		panic(http.ErrAbortHandler)
	}
	if u.socket != nil && !u.complete.Load() {
		u.awaitStop(w)
	}
}

// flushSuccess sends the response except for its end.
func (u *upload) flushSuccess(w http.ResponseWriter) {
	if u.status != http.StatusNoContent { // its header alone would complete it
		_ = http.NewResponseController(w).Flush() // the next read notices a client that has gone
	}
}

// awaitStop gives an HTTP/2 client time to end an upload that is not wanted. The server resets a stream that is still
// open after its response. RFC 9113 allows that, but curl 7.88 then drops the response.
func (u *upload) awaitStop(w http.ResponseWriter) {
	if !u.conn.http2() {
		return // see conn.linger
	}
	u.end()
	_ = http.NewResponseController(w).Flush() // the read fails, too
	limitReads(w)
	u.reader.Lock()
	defer u.reader.Unlock()
	_, _ = io.Copy(io.Discard, u.body) // the stream ends in any case
}

// sendRest waits while an application that has accepted the upload takes its rest, and returns false if it gives up.
// The client may close after its last byte, so the request's context no longer counts.
func (u *upload) sendRest(w http.ResponseWriter) bool {
	u.flushSuccess(w)
	var drain sync.WaitGroup // unread bytes would make the close a reset, which drops what is not sent yet
	defer drain.Wait()
	defer u.closeSocket()
	drain.Go(func() { _, _ = io.Copy(io.Discard, u.socket) })
	for pause := time.Duration(0); !u.ended.Load(); {
		select {
		case <-u.sending.Done():
			return true
		case <-time.After(pauseCheck):
			pause += pauseCheck
		}
		waitsForClient := u.reading.Load()
		if u.moved.Swap(false) {
			pause = 0
		}
		if waitsForClient && pause >= clientPause || pause >= applicationPause {
			break
		}
	}
	return false
}

// closeIfUploading makes a response the last one if the body of its request is incomplete.
func (c *conn) closeIfUploading(r *http.Response) {
	if c.uploading.Load() {
		r.Header.Set("Connection", "close")
	}
}

var errAnswered = errors.New("the request already received a response")

// end makes the server close the connection if the body is incomplete after the response. The server would wait for a
// small rest without any limit, and it removes deadlines. So all its reads fail from now on.
func (u *upload) end() {
	if u.socket != nil && u.request.Err() != nil {
		u.awaitLastBytes()
	}
	u.ended.Store(true)
	u.conn.answered.Store(u.conn.uploading.Load())
	if u.socket != nil {
		u.closeSocket()
	}
}

// linger discards the rest of an upload before the connection is closed (RFC 9112, section 9.6). Otherwise the client
// would get a reset, and might never read the response. If the application still wanted that rest, the reset is right.
func (c *conn) linger() {
	if !c.uploading.Load() || c.cutShort.Load() {
		return
	}
	if c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // the connection is closed in any case
	}
}
