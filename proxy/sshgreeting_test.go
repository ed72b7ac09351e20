// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
)

func TestRefusalOfSSHDExplainsAFailedRegistration(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	for greeting, want := range map[string]bool{"Not allowed at this time\r\n": true, "SSH-2.0-test\r\n": false} {
		c := &conn{service: &service{}}
		c.service.Protocol = ProtocolSSH
		if c.upstream, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
			t.Fatal(err)
		}
		defer c.upstream.Close()
		sshd, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(sshd, greeting)
		sshd.Close()

		if err := c.explainRegister(errors.New("no peer")); errors.Is(err, sshpenalty.ErrTurnedAway) != want {
			t.Errorf("after %q: %v", greeting, err)
		}
	}
}
