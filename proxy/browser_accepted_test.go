// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/proxy/web"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// acceptUpload gives a complete answer at once, and then counts the body.
func acceptUpload(answer string, received chan<- string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Content-Length", fmt.Sprint(len(answer)))
		fmt.Fprint(w, answer)
		w.(http.Flusher).Flush()
		received <- fmt.Sprint(io.Copy(io.Discard, r.Body))
	}
}

func TestUploadGoesOnAfterACompleteAcceptance(t *testing.T) {
	for _, answer := range []string{"", "ok"} {
		received := make(chan string, 1)
		r, _ := webRig(t, acceptUpload(answer, received))
		for _, chunked := range []bool{false, true} {
			resp := r.uploadInTwoParts(t, 2_000_000, chunked)
			if got := <-received; got != "2000000 <nil>" || resp.StatusCode != http.StatusOK {
				t.Errorf("answer %q, chunked %t: status %d, and the application read %s", answer, chunked, resp.StatusCode, got)
			}
		}
	}
}

func TestAcceptedUploadThatStallsFailsAtBothEnds(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "is slow")
	received := make(chan string, 1)
	r, _ := webRig(t, acceptUpload("ok", received))
	c := r.dialApplication(t)
	resp := sendRaw(t, c, uploadStart+"Content-Length: 16000001\r\n\r\nx")
	if _, err := io.ReadAll(resp.Body); !probe.IsEnd(t, err) {
		t.Error("the answer looks complete")
	}
	if got := <-received; strings.HasSuffix(got, "<nil>") {
		t.Errorf("the application read %s", got)
	}
	_ = c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(make([]byte, 16_000_000)); !probe.IsEnd(t, err) {
		t.Error("the rest of the upload was discarded silently")
	}
}

// The client has seen the status, so it closes as soon as it has sent the last byte.
func TestAcceptedUploadSurvivesTheCloseOfItsClient(t *testing.T) {
	const size, tries = 200_000, 100
	received := make(chan string, 1)
	r, _ := webRig(t, acceptUpload("ok", received))
	for _, chunked := range []bool{false, true} {
		header, half, end := halves(size, chunked)
		results := map[string]int{}
		for range tries {
			c := r.dialApplication(t)
			sendRaw(t, c, uploadStart+header+"\r\n\r\n"+half)
			if _, err := io.WriteString(c, half+end); err != nil {
				t.Fatal(err)
			}
			c.Close()
			results[<-received]++
		}
		if results[fmt.Sprint(size, " <nil>")] != tries {
			t.Errorf("chunked %t: the application read %v", chunked, results)
		}
	}
}

func TestUploadSurvivesTheCloseOfItsClientDuringTheAnswer(t *testing.T) {
	received := make(chan string, 1)
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.(http.Flusher).Flush()
		received <- fmt.Sprint(io.Copy(io.Discard, req.Body))
	})
	for i := range 100 {
		header, half, end := halves(200_000, i%2 == 0)
		c := r.dialApplication(t)
		sendRaw(t, c, uploadStart+header+"\r\n\r\n"+half)
		fmt.Fprint(c, half+end)
		c.Close()
		if got := <-received; got != "200000 <nil>" {
			t.Fatalf("%s: the application read %s", header, got)
		}
	}
}

// Neither end pauses, but the kernel wakes a writer only when a third of its buffer is free.
func TestAcceptedUploadReachesASlowApplication(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "is slow")
	received := make(chan string, 1)
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Content-Length", "0")
		w.(http.Flusher).Flush()
		var total int64
		for range 120 { // 80 kB/s
			n, _ := io.CopyN(io.Discard, req.Body, 8000)
			total += n
			time.Sleep(100 * time.Millisecond)
		}
		n, err := io.Copy(io.Discard, req.Body)
		received <- fmt.Sprint(total+n, err)
	})
	c := r.dialApplication(t)
	sendRaw(t, c, uploadStart+"Content-Length: 6000001\r\n\r\nx")
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	_, err := c.Write(make([]byte, 6_000_000))
	if got := <-received; got != "6000001 <nil>" {
		t.Errorf("the application read %s, and the client's write returned %v", got, err)
	}
}

// curl stops sending when it has a complete answer. The application closes its sending side after that answer.
func TestAcceptanceIsCompleteOnlyAfterItsUpload(t *testing.T) {
	const size, piece = 1_000_000, 10_000
	for _, answer := range []string{"200 OK\r\nContent-Length: 2\r\n\r\nok", "204 No Content\r\n\r\n"} {
		received := make(chan int64, 1)
		r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) {
			c, body, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			fmt.Fprint(c, "HTTP/1.1 "+answer)
			_ = c.(*net.TCPConn).CloseWrite()
			n, _ := io.CopyN(io.Discard, body, size)
			received <- n
		})
		c := r.dialApplication(t)
		go func() {
			_, err := fmt.Fprint(c, uploadStart, "Content-Length: ", size, "\r\n\r\n")
			for sent := 0; sent < size && err == nil; sent += piece {
				time.Sleep(time.Millisecond) // slower than the answer
				_, err = c.Write(make([]byte, piece))
			}
		}()
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		got := text(t, resp)
		c.Close()
		if n := <-received; n != size {
			t.Errorf("the client got %q, and the application %d of %d bytes", got, n, size)
		}
	}
}

func TestInterruptedUploadFailsAtBothEnds(t *testing.T) {
	for name, interrupt := range map[string]func(net.Conn, web.Request){
		"by policy":       func(c net.Conn, r web.Request) { r.End(); fmt.Fprint(c, "1\r\ny\r\n") },
		"by a bad chunk":  func(c net.Conn, _ web.Request) { fmt.Fprint(c, "zz\r\n") },
		"by an early end": func(c net.Conn, _ web.Request) { _ = c.(*tls.Conn).CloseWrite() },
	} {
		t.Run(name, func(t *testing.T) {
			received, admitted := make(chan string, 1), make(chan web.Request, 1)
			r, _ := webRig(t, acceptUpload("", received), func(c *Config) {
				c.Services[0].Application.Agent = fakeApp{admitted}
			})
			c := r.dialApplication(t)
			header, half, _ := halves(200_000, true)
			resp := sendRaw(t, c, uploadStart+header+"\r\n\r\n"+half)
			interrupt(c, <-admitted)
			if _, err := io.ReadAll(resp.Body); !probe.IsEnd(t, err) {
				t.Error("the answer looks complete")
			}
			if got := <-received; strings.HasSuffix(got, "<nil>") {
				t.Errorf("the application read %s", got)
			}
		})
	}
}
