// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestSHA1IsAnErrorUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		salt := make([]byte, saltSize)
		if _, err := (&auth{plugin: cachingSHA2, salt: salt}).proofOf("secret"); err != nil {
			t.Errorf("%s: %v", cachingSHA2, err)
		}

		_, native := (&auth{plugin: nativePassword, salt: salt}).proofOf("secret")
		_, _, toServer := (&auth{plugin: cachingSHA2, password: true, clientTLS: true}).fromClient([]byte("secret\x00"))
		_, _, toProxy := (&auth{plugin: cachingSHA2, password: true, serverTLS: true}).fromClient([]byte{2})
		for what, err := range map[string]error{
			"an account": native, "RSA to the server": toServer, "RSA to the proxy": toProxy, "a cancel": logInToCancel(t),
		} {
			if err == nil || !strings.Contains(err.Error(), "fips140=only") {
				t.Errorf("%s: got %v, want an error that names the mode", what, err)
			}
		}
	})
}

// logInToCancel lets the driver log in at a server that greets with mysql_native_password.
func logInToCancel(t *testing.T) error {
	const greeting = "\x0a8.0.0\x00\x01\x00\x00\x0012345678\x00\x00\x82\x21\x02\x00\x08\x00\x15" +
		"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00123456789012\x00" + nativePassword + "\x00"
	near, far := net.Pipe()
	var server sync.WaitGroup
	defer server.Wait()
	defer near.Close()
	server.Go(func() {
		_, err := far.Write([]byte(packets(0, greeting)))
		if err = errors.Join(err, far.Close()); err != nil {
			t.Error(err)
		}
	})

	k := &killer{}
	defer k.close()
	c := NewService(Config{}).killConfig(k, &wire.Account{Name: "killer", Password: "secret"}, serverWithoutTLS{}, wire.Backend{})
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) { return near, nil }
	return k.logIn(t.Context(), c, "")
}

type serverWithoutTLS struct{ wire.Server }

func (serverWithoutTLS) TLS() wire.TLSPolicy { return wire.TLSPolicy{} }
