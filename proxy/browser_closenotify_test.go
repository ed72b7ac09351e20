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

// The application answers, ends its stream a moment later, and only then reads the body. With TLS, that end is data.
// A closed socket would answer it with a reset, and drop the part of the upload that it still holds.
func TestAcceptedUploadSurvivesALateCloseNotify(t *testing.T) {
	const size = 400_000 // more than the application's buffer, and less than the proxy's

	listener := listenTCP(t, "127.0.0.1:0")
	defer listener.Close()
	r, _ := webRig(t, nil, func(c *Config) {
		c.Services[0].Upstream = Upstream{Address: listener.Addr().String(), TLS: &tls.Config{InsecureSkipVerify: true}}
	})

	browser := r.dialApplication(t)
	go fmt.Fprintf(browser, "%sContent-Length: %d\r\n\r\n%s", uploadStart, size, strings.Repeat("x", size))

	tcp, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	_ = tcp.SetDeadline(time.Now().Add(patience)) // it is open

	application := tls.Server(tcp, &tls.Config{Certificates: []tls.Certificate{newCert(t, "app.test")}})
	request, err := http.ReadRequest(bufio.NewReader(application))
	if err != nil {
		t.Fatal(err)
	}

	fmt.Fprint(application, "HTTP/1.1 204 No Content\r\n\r\n")
	time.Sleep(200 * time.Millisecond) // a slow application; any pause must pass
	if err := application.CloseWrite(); err != nil {
		t.Fatal(err)
	}

	if n, err := io.Copy(io.Discard, request.Body); n != size || err != nil {
		t.Errorf("the application has read %d of %d bytes: %v", n, size, err)
	}

	response, err := http.ReadResponse(bufio.NewReader(browser), nil)
	if err != nil || response.StatusCode != http.StatusNoContent {
		t.Errorf("the browser has got %+v, %v", response, err)
	}
}
