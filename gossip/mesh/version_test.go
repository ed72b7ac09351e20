// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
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
