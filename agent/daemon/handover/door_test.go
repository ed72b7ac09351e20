// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/agent/api"
)

// visitor is a request whose handler waits for proceed.
type visitor struct {
	*httptest.ResponseRecorder
	proceed                 chan struct{}
	entered, served, failed bool
}

func visitDoor(d *door, instead <-chan struct{}) *visitor {
	v := &visitor{ResponseRecorder: httptest.NewRecorder(), proceed: make(chan struct{})}
	handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { v.entered = true; <-v.proceed })
	go func() {
		defer func() { v.failed = recover() != nil }()
		v.served = d.serve(handler, v, httptest.NewRequest(http.MethodPost, "/", nil), instead)
	}()
	synctest.Wait()
	return v
}

func (v *visitor) finish() {
	close(v.proceed)
	synctest.Wait()
}

// Its handler may have found an empty table, and status 200 would tell a provider that the logout is done.
func TestLateRequestGetsNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d door
		late := visitDoor(&d, nil)
		d.close(networkPatience)
		d.cutOff()
		if late.finish(); !late.failed {
			t.Error("it has been answered")
		}
	})
}

func TestClosedDoorHoldsRequestsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d door
		d.close(networkPatience)
		moved := make(chan struct{})
		kept, forwarded := visitDoor(&d, nil), visitDoor(&d, moved)
		close(moved)
		synctest.Wait()
		if kept.entered || forwarded.entered || forwarded.served {
			t.Fatalf("%+v, %+v", kept, forwarded)
		}
		d.open()
		if kept.finish(); !kept.served || kept.failed {
			t.Errorf("%+v", kept)
		}
	})
}

func TestClosingEndsStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d door
		w := httptest.NewRecorder()
		stream := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
		go d.serve(stream, w, httptest.NewRequest(http.MethodGet, "/", nil), nil)
		synctest.Wait()
		d.close(networkPatience)
		synctest.Wait()
		if w.Result().Trailer.Get(api.TrailerAskAgain) == "" {
			t.Error("the client is not told to ask again")
		}
	})
}
