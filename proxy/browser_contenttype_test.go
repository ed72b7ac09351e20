// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
)

func TestContentTypeIsNeverGuessed(t *testing.T) {
	r, http1 := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Query().Has("hints") {
			w.WriteHeader(http.StatusEarlyHints)
		}
		w.Header()["Content-Type"] = req.URL.Query()["type"]
		fmt.Fprint(w, "<html><script></script></html>")
	})
	http2, _ := r.http2(t)
	for _, client := range []*http.Client{http1, http2} {
		for path, want := range map[string][]string{"/": nil, "/?hints": nil, "/?type=a/b": {"a/b"}} {
			resp := r.as(t, client, "alice", path, nil)
			if got := resp.Header["Content-Type"]; !slices.Equal(got, want) {
				t.Errorf("%s %s: the type is %q, want %q", resp.Proto, path, got, want)
			}
		}
	}
}
