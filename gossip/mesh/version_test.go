// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

func TestNewerNodeIsNamedAsTheCause(t *testing.T) {
	ca := newAuthority(t)
	a := start(t, ca.member(t, "a", time.Hour))
	conf := &tls.Config{Certificates: []tls.Certificate{*a.mustOwn()}, NextProtos: []string{"curfew-mesh/2"}}
	newer, err := quic.ListenAddr("127.0.0.1:0", conf, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer newer.Close()
	if _, err := a.dial(t.Context(), newer.Addr().String(), ""); !errors.Is(err, errVersion) {
		t.Errorf("link: %v", err)
	}
	_, err = DialJoin(t.Context(), newer.Addr().String(), func([]*x509.Certificate) error { return nil })
	if !errors.Is(err, errVersion) {
		t.Errorf("join: %v", err)
	}
	hello := a.hello()
	hello[0]++
	if _, err := readHello(bytes.NewReader(hello)); !errors.Is(err, errVersion) {
		t.Errorf("hello: %v", err)
	}
}

// cancelledStream is a stream whose reader was quicker than its writer's Close.
type cancelledStream struct{ io.Writer }

func (cancelledStream) Close() error { return errors.New("close called for canceled stream 0") }

func TestHelloCountsIfThePeerStopsReadingAfterIt(t *testing.T) {
	var sent bytes.Buffer
	if err := (&Mesh{boot: 7}).sendHello(cancelledStream{&sent}); err != nil {
		t.Fatal(err)
	}
	if boot, err := readHello(&sent); boot != 7 || err != nil {
		t.Errorf("read %d, %v", boot, err)
	}
}
