// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"crypto/tls"
	"io"
	"net/http"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// net/http answers these requests itself, so they take no slots. The connection ends after 10 seconds.
func TestUnreadAnswersToInvalidRequestsAreLimited(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	addr := serve(t, newServer(func(http.ResponseWriter, *http.Request) {}))
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(kit.Patience))
	_, _ = io.WriteString(c, http2.ClientPreface) // after a failed write, no answer comes
	frames := http2.NewFramer(c, c)
	_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
	const invalid = "\x82\x87\x84\x00\x0aconnection\x01x" // GET https / with a header that HTTP/2 forbids
	for i := range uint32(50) {
		_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: []byte(invalid),
			EndHeaders: true, EndStream: true})
	}
	answers := 0
	for frame, err := frames.ReadFrame(); !probe.IsEnd(t, err); frame, err = frames.ReadFrame() {
		if frame.Header().Type == http2.FrameHeaders {
			answers++
		}
		if answers > 10 {
			break
		}
	}
	if answers == 0 || answers > 10 {
		t.Errorf("%d answers wait for the client", answers)
	}
}
