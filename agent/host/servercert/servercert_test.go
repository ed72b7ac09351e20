// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestBrokenCertificateIsRefused(t *testing.T) {
	made := selfsigned.NewIssued(t)
	s := &Source{}
	if err := s.Set(made.Leaf, made.Key); err != nil {
		t.Fatal(err)
	}
	before, _ := s.Get(nil)
	if err := s.Set([]byte("broken"), []byte("broken")); err == nil {
		t.Error("a broken certificate was accepted")
	}
	s.Use(nil)
	if now, _ := s.Get(nil); now != before {
		t.Error("the certificate in use was lost")
	}
}

func TestEndIsNear(t *testing.T) {
	cert := selfsigned.Certificate(t, "localhost") // valid for two hours in all
	var s Source
	s.Use(&cert)
	for left, want := range map[time.Duration]bool{time.Hour: false, 20 * time.Minute: true, -time.Hour: true} {
		if _, near := s.Ending(cert.Leaf.NotAfter.Add(-left))[0]; near != want {
			t.Errorf("%v before the end: near is %t", left, near)
		}
	}
}
