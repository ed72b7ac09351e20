// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
)

// Some applications do not read a body that they do not need, and take it for the next request. That could have forged
// identity headers. Nothing shows whether an application has read a body, and it would act before the proxy could
// close the connection. So the proxy checks a body before it sends the header. Unless the body is harmless, the header
// says "Connection: close".

// maxHeldBody is the maximum length of a body that is checked. Beside a longer one, a new connection costs little.
const maxHeldBody = 64 << 10

// smallBody is how much memory a client gets for a body that it has only announced.
const smallBody = 4 << 10

// isUpload reports whether a body is sent while it arrives: if it is long, if its length is unknown, or if the client
// waits for the application's consent.
func isUpload(r *http.Request) bool {
	return r.ContentLength < 0 || r.ContentLength > maxHeldBody || r.ContentLength > 0 && r.Header["Expect"] != nil
}

// holdBody reads the whole body of a request, which can be nil. For an upload, it returns false and reads nothing.
func holdBody(r *http.Request) (body []byte, held bool, err error) {
	switch {
	case r.Body == nil:
		return nil, true, nil
	case isUpload(r):
		return nil, false, nil
	}
	// Beyond smallBody, the buffer grows with what arrives. The server fails a body that is shorter than announced.
	if r.ContentLength <= smallBody {
		body = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, body)
	} else {
		body, err = io.ReadAll(r.Body)
	}
	if err != nil {
		return nil, false, fmt.Errorf("read the request's body: %w", err)
	}
	return body, true, nil
}

// harmlessIfUnread reports whether no part of a body can begin a request, also for a lenient parser. Such a request
// line has a version, or else (HTTP/0.9, or with the next request as its end) a method, white space and a target.
func harmlessIfUnread(method string, body []byte) bool {
	if len(body) > 0 && isSafe(method) {
		return false // few applications expect a body here
	}
	capitals, word := 0, false // before this byte: the capitals in a row, and a letter with white space after it
	for i, b := range body {
		switch {
		case isSpace(b):
			if capitals >= len(http.MethodGet) {
				return false
			}
			capitals, word = 0, word || i > 0 && isLetter(body[i-1])
			continue
		case b == '/' && (word || i >= 4 && bytes.EqualFold(body[i-4:i], []byte("HTTP"))):
			return false
		case 'A' <= b && b <= 'Z':
			capitals++
		default:
			capitals = 0
		}
		word = false
	}
	return true
}

func isLetter(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' }

// isSpace reports whether some parser splits a request line at a byte. Python does so at 0x85 and 0xA0, too.
func isSpace(b byte) bool { return b <= ' ' || b == 0x85 || b == 0xa0 }
