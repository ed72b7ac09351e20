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

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const queuedUpload = 256 << 10 // more than the application's socket takes, and less than the proxy's

// answerWithoutReading returns an application with TLS that has not read an upload yet. The browser has got the whole
// answer and has left, and the proxy has closed the connection.
func answerWithoutReading(t *testing.T, answer string) (_ *rig, application *tls.Conn, upload io.Reader) {
	listener := listenTCP(t, "127.0.0.1:0")
	defer listener.Close()
	r, _ := webRig(t, nil, func(c *Config) {
		c.Services[0].Upstream = Upstream{Address: listener.Addr().String(), TLS: &tls.Config{InsecureSkipVerify: true}}
	})

	browser := r.dialApplication(t)
	go fmt.Fprintf(browser, "%sContent-Length: %d\r\n\r\n%s", uploadStart, queuedUpload, strings.Repeat("x", queuedUpload))

	tcp, err := listener.Accept()
	noError(t, err)
	t.Cleanup(func() { tcp.Close() })
	noError(t, tcp.SetDeadline(time.Now().Add(patience)))

	application = tls.Server(tcp, &tls.Config{Certificates: []tls.Certificate{newCert(t, "app.test")}})
	request, err := http.ReadRequest(bufio.NewReader(application))
	noError(t, err)
	fmt.Fprint(application, answer)

	response, err := http.ReadResponse(bufio.NewReader(browser), nil)
	noError(t, err)
	if _, err := io.ReadAll(response.Body); err != nil || response.StatusCode/100 != 2 {
		t.Fatalf("the browser has got %s and the error %v", response.Status, err)
	}

	browser.Close()
	kit.Eventually(t, "the proxy closes the connection", func() bool {
		for _, s := range r.proxy.routes.Load().services {
			if s.active.Load() > 0 {
				return false
			}
		}
		return true
	})
	return r, application, request.Body
}

// With TLS, the end of the application's stream is data. A closed socket would answer it with a reset, and drop the
// part of the upload that it still holds.
func TestAcceptedUploadSurvivesALateCloseNotify(t *testing.T) {
	for _, answer := range []string{
		"HTTP/1.1 204 No Content\r\n\r\n",
		"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
	} {
		r, application, upload := answerWithoutReading(t, answer)
		noError(t, application.CloseWrite())

		if n, err := io.Copy(io.Discard, upload); n != queuedUpload || err != nil {
			t.Errorf("%q: the application has read %d of %d bytes: %v", answer, n, queuedUpload, err)
		}
		kit.Eventually(t, "the release", func() bool {
			_, _, released := r.events()
			return len(released) > 0
		})
	}
}

func TestApplicationThatWritesToAnEndedConnectionIsReset(t *testing.T) {
	_, application, _ := answerWithoutReading(t, "HTTP/1.1 204 No Content\r\n\r\n")

	if _, err := application.Write(make([]byte, 64<<20)); !probe.IsEnd(t, err) {
		t.Errorf("the write has ended with %v, want a reset", err)
	}
}
