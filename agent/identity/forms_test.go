// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// Forms that never end must not fill the memory. A newcomer takes the place of the oldest.
func TestUnfinishedFormsGiveWay(t *testing.T) {
	const limit = 2
	begun, ended := make(chan string, 10), make(chan string, 10)
	s := httptest.NewServer(limitForms(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		begun <- r.URL.Path
		_, err := io.ReadAll(r.Body)
		ended <- fmt.Sprint(r.URL.Path, " ", err != nil)
	}), quota.Limits{Total: limit, PerSource: limit}))
	defer s.Close()
	for i := range limit + 1 {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		path := fmt.Sprint(pathCallback, "/", i)
		if _, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\nSAMLResponse=", path); err != nil {
			t.Fatal(err)
		}
		if got := <-begun; got != path {
			t.Fatalf("%s began, want %s", got, path)
		}
	}
	select {
	case got := <-ended:
		if got != pathCallback+"/0 true" {
			t.Errorf("the first to end: %s", got)
		}
	case <-time.After(20 * time.Second):
		t.Error("no form gives way")
		s.CloseClientConnections()
	}
}
