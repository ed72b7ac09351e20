// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"net"
	"os"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPublishedPortIsNotChecked(t *testing.T) {
	kit.Uncached(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()

	server, err := FindServer(t.Context(), l.Addr().String(), uint32(os.Geteuid())+1)
	must(t, err)
	_, err = server.Clients(nil)
	must(t, err)

	must(t, os.WriteFile("/proc/self/comm", []byte("docker-proxy"), 0))
	defer os.WriteFile("/proc/self/comm", []byte("direct.test"), 0)
	if list, err := server.Clients(nil); err == nil {
		t.Errorf("got %v, although the connections are elsewhere", list)
	}
}
