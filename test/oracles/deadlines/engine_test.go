// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// engineServer answers as Open Policy Agent does.
type engineServer struct{ says atomic.Pointer[engine] }

func (s *engineServer) setEngine(e engine) { s.says.Store(&e) }

func (s *engineServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)

	switch e := cmp.Or(s.says.Load(), &engine{}); e.kind {
	case outage:
		w.WriteHeader(http.StatusServiceUnavailable)
	case yesUntil:
		fmt.Fprintf(w, `{"result": {"allow": true, "valid_until": %q}}`, e.until.Format(time.RFC3339Nano))
	default:
		fmt.Fprintf(w, `{"result": %t}`, e.kind == yes)
	}
}
