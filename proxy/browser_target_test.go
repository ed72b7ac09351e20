// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestApplicationsGetTheTargetByteForByte(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) { fmt.Fprint(w, req.RequestURI) })
	for _, target := range []string{
		"/delete?table=t&only=1;2", "/find?z=1&q=100%&a=2", "/api/%2F/x?", "/a%2fb|c", `/{"^"}\`, "/é?é", "/a/../b/./",
		"//x", "//x/%2F|?a;b", "/.//x|", "//|" + strings.Repeat("long", 3000),
	} {
		conn, err := tls.Dial("tcp", r.addrs["app"], &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(patience))
		in := bufio.NewReader(conn)
		get := func(user, target string) *http.Response {
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: app.test\r\nCookie: key=%s\r\n\r\n", target, user)
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		for _, sent := range []string{target, "/next", "https://app.test" + target} {
			if got := text(t, get("alice", sent)); got != "200 "+strings.TrimPrefix(sent, "https://app.test") {
				t.Errorf("%.50s arrives as %.50s", sent, got)
			}
		}
		if got := get("bob", target).Header.Get("Location"); got != "https://app.test"+target {
			t.Errorf("another session repeats %.50s as %.50s", target, got)
		}
	}
}
