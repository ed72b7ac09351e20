// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// An upgrade can end a request in any of these ways, depending on which packet arrives first.
func TestEveryEndOfAnUpgradingPeerIsAnInterruption(t *testing.T) {
	type scene struct {
		asker, peer *node
		own, served net.Conn
		restart     func() *node
	}
	read := func(s scene) error {
		_, err := io.ReadFull(s.own, make([]byte, 4))
		return err
	}
	write := func(s scene) (err error) {
		for err == nil {
			_, err = s.own.Write(make([]byte, 1000))
		}
		return err
	}

	for name, end := range map[string]func(*testing.T, scene) error{
		"no reply":          func(_ *testing.T, s scene) error { s.served.Close(); return read(s) },
		"request cut short": func(_ *testing.T, s scene) error { s.served.Close(); return write(s) },
		"link closed":       func(_ *testing.T, s scene) error { s.peer.stop(); return read(s) },
		"half a reply": func(t *testing.T, s scene) error {
			kit.Must(s.served.Write([]byte{0}))(t)
			s.served.Close()
			return read(s)
		},
		"close lost, reset by the new process": func(t *testing.T, s scene) error {
			crash(t, s.peer)
			s.restart()
			return write(s)
		},
		"close lost, dialed by the new process": func(t *testing.T, s scene) error {
			crash(t, s.peer)
			exchange(t, s.restart(), s.asker, "hello")
			return read(s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ca := newAuthority(t)
			trust := ca.member(t, "b", time.Hour)
			s := scene{asker: start(t, ca.member(t, "a", time.Hour)), peer: start(t, trust)}
			addr := s.peer.LocalAddr()
			s.restart = func() *node { return start(t, trust, at(addr)) }
			s.own = kit.Must(s.asker.Dial(t.Context(), s.peer.at(), KindApplication))(t)
			defer s.own.Close()
			s.served = (<-s.peer.Streams()).Conn

			if err := end(t, s); !Interrupted(err) {
				t.Errorf("not recognized: %v", err)
			}
		})
	}
}

func TestARefusalIsNoInterruption(t *testing.T) {
	ca := newAuthority(t)
	a, b := start(t, ca.member(t, "a", time.Hour)), start(t, ca.member(t, "b", time.Hour))
	ca.deny("a")

	if _, err := a.Dial(t.Context(), b.at(), KindApplication); err == nil || Interrupted(err) {
		t.Errorf("a refused dial would be repeated: %v", err)
	}
}
