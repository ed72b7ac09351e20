// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

const uploadStart = "POST / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n"

// halves returns the header field that frames a body, one half of that body, and what follows its second half.
func halves(size int, chunked bool) (header, half, end string) {
	header, half, end = fmt.Sprint("Content-Length: ", size), strings.Repeat("x", size/2), ""
	if chunked {
		header, half, end = "Transfer-Encoding: chunked", fmt.Sprintf("%x\r\n%s\r\n", len(half), half), "0\r\n\r\n"
	}
	return header, half, end
}

// uploadInTwoParts sends the second half of an HTTP/1.1 upload only after the header of the response has arrived.
func (r *rig) uploadInTwoParts(t *testing.T, size int, chunked bool) *http.Response {
	t.Helper()
	header, half, end := halves(size, chunked)
	c := r.dialApplication(t)
	resp := sendRaw(t, c, uploadStart+header+"\r\n\r\n"+half)
	if _, err := io.WriteString(c, half+end); err != nil {
		t.Fatal("the rest of the upload: ", err)
	}
	return resp
}

func TestUploadGoesOnAfterTheAnswerHasBegun(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.(http.Flusher).Flush()
		n, err := io.Copy(io.Discard, req.Body)
		fmt.Fprint(w, n, err)
	})
	for _, size := range []int{200_000, 2_000_000} {
		for _, chunked := range []bool{false, true} {
			if got := text(t, r.uploadInTwoParts(t, size, chunked)); got != fmt.Sprint("200 ", size, " <nil>") {
				t.Errorf("%d bytes, chunked %t: %s", size, chunked, got)
			}
		}
	}
}

// refuseUpload gives a complete answer at once. It then discards the body, so that its connection is not reset.
func refuseUpload(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).EnableFullDuplex()
	w.Header().Set("Content-Length", "2")
	w.WriteHeader(http.StatusConflict)
	fmt.Fprint(w, "no")
	w.(http.Flusher).Flush()
	_, _ = io.Copy(io.Discard, r.Body)
}

// Many clients read only after they have sent everything. The rest of the body must not become the next request.
func TestRefusalOfAnUploadReachesTheClient(t *testing.T) {
	r, _ := webRig(t, refuseUpload)
	c := r.dialApplication(t)
	resp := sendRaw(t, c, uploadStart+"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
	if got := text(t, resp); got != "409 no" || !resp.Close {
		t.Errorf("%s; the connection is closed: %t", got, resp.Close)
	}
	if _, err := c.Read(make([]byte, 1)); err != io.EOF {
		t.Fatal("after the response: ", err)
	}
	const rest = 8 << 20 // more than the buffers of both sockets
	if _, err := fmt.Fprintf(c, "%x\r\n%s\r\n0\r\n\r\n", rest, make([]byte, rest)); err != nil {
		t.Error("the rest of the upload: ", err)
	}
}

// After "Expect: 100-continue", net/http writes no header while a read of the body waits.
func TestRefusalReachesAClientThatPausesAfterContinue(t *testing.T) {
	refusal := strings.Repeat("no", 100_000) // more than the buffers on its way
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		_, _ = io.CopyN(io.Discard, req.Body, 50_000)
		w.Header().Set("Content-Length", fmt.Sprint(len(refusal)))
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, refusal)
		w.(http.Flusher).Flush()
		_, _ = io.Copy(io.Discard, req.Body)
	})

	for _, chunked := range []bool{false, true} {
		header, half, _ := halves(200_000, chunked)
		c := r.dialApplication(t)
		if resp := sendRaw(t, c, uploadStart+"Expect: 100-continue\r\n"+header+"\r\n\r\n"); resp.StatusCode != http.StatusContinue {
			t.Fatal("before the body: ", resp.Status)
		}
		if got := text(t, sendRaw(t, c, half)); got != "409 "+refusal {
			t.Errorf("chunked %t: %d bytes: %.20s", chunked, len(got), got)
		}
	}
}

// net/http waits for the rest of a small body without any limit.
func TestStalledUploadDoesNotOutliveItsAnswer(t *testing.T) {
	for _, down := range []bool{false, true} {
		r, _ := webRig(t, refuseUpload, func(c *Config) {
			if down {
				c.Services[0].Upstream.Address = "127.0.0.1:0"
			}
		})
		c := r.dialApplication(t)
		got := text(t, sendRaw(t, c, uploadStart+"Content-Length: 200000\r\n\r\n"+strings.Repeat("x", 10_000)))
		if _, err := c.Read(make([]byte, 1)); err != io.EOF || (got == "409 no") == down {
			t.Errorf("application down: %t; %q, and then: %v", down, got, err)
		}
	}
}

func TestCompleteUploadKeepsItsConnection(t *testing.T) {
	r, _ := webRig(t, func(_ http.ResponseWriter, req *http.Request) { _, _ = io.Copy(io.Discard, req.Body) })
	if resp, _ := r.raw(t, uploadStart+"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"); resp.Close {
		t.Error("the connection is closed")
	}
}

func (r *rig) dialApplication(t *testing.T) *tls.Conn {
	t.Helper()
	c, err := tls.Dial("tcp", r.addrs["app"], &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	return c
}

func sendRaw(t *testing.T, c *tls.Conn, request string) *http.Response {
	t.Helper()
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}
