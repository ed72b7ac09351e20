// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
	"github.com/curfew-proxy/curfew/test/kit"
)

func startupWith(version uint32, parameters string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(requestSize+len(parameters)))
	return string(binary.BigEndian.AppendUint32(b, version)) + parameters
}

func startAs(fromClient, fromServer string, serverTLS bool) (client, server *wiretest.Conn, err error) {
	client, server = &wiretest.Conn{In: []string{fromClient}}, &wiretest.Conn{In: []string{fromServer}}
	s := wiretest.Setup(client, server, serverTLS)
	s.Accounts = []string{"reader"}
	wiretest.ProxyOf(s).OnAccount = func(string) (*wire.Account, error) {
		return &wire.Account{Name: "reader", Password: "secret", Holder: "alice/1"}, nil
	}
	_, err = (&Handler{}).Start(s)
	return client, server, err
}

func TestLoginAsAnAccount(t *testing.T) {
	const v3 = 3 << 16
	request := func(method string) string { return message('R', "\x00\x00\x00"+method) }
	alice, ok := startupWith(v3, "user\x00alice\x00options\x00\x00\x00"), request("\x00")+message('Z', "I")
	for name, c := range map[string]struct {
		client, server string
		tls            bool
		fails          string
	}{
		"no proof":                   {client: alice, server: ok},
		"a newer version":            {client: startupWith(v3|9999, "user\x00a\x00\x00"), server: message('v', "x") + ok},
		"clear text inside TLS":      {client: alice, server: "S" + request("\x03") + ok, tls: true},
		"replication":                {client: alice, server: message('E', "C28000\x00Mno entry for replication connection\x00\x00")},
		"a full server":              {client: alice, server: message('E', "C53300\x00Mfull\x00\x00")},
		"the client's own parameter": {client: alice, server: message('E', "C08P01\x00Munsupported startup parameter\x00\x00")},
		"clear text":                 {client: alice, server: request("\x03"), fails: "requires upstream_tls"},
		"MD5":                        {client: alice, server: request("\x05salt"), fails: "asked for MD5"},
		"Kerberos":                   {client: alice, server: request("\x07"), fails: "unknown method 7"},
		"a refusal":                  {client: alice, server: message('E', "C28000\x00Mno\x00\x00"), fails: "login as reader: no"},
		"two users":                  {client: startupWith(v3, "user\x00a\x00user\x00b\x00\x00"), fails: "two users"},
		"a user behind the end":      {client: startupWith(v3, "user\x00a\x00\x00\x00user\x00b\x00\x00"), fails: "not the"},
		"protocol 2":                 {client: startupWith(2<<16, "user\x00a\x00\x00"), fails: "not the"},
	} {
		client, server, err := startAs(c.client, c.server, c.tls)
		if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
			t.Errorf("%s: %v", name, err)
		}
		if strings.Contains(server.Out, "secret") != c.tls || strings.HasPrefix(strings.TrimSuffix(client.Out, ok), "R") {
			t.Errorf("%s: the server gets %q, and the client %q", name, server.Out, client.Out)
		}
		if err == nil && (!strings.Contains(server.Out, "user\x00reader\x00") || !strings.Contains(server.Out, "alice/1")) {
			t.Errorf("%s: the server gets %q", name, server.Out)
		}
	}
}

func TestMD5IsAnErrorUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		account := &wire.Account{Name: "reader", Password: "secret", AllowsMD5: true}
		err := new(login).answerAs(account, []byte(message('R', "\x00\x00\x00\x05salt")))
		if err == nil || !strings.Contains(err.Error(), "fips140=only") {
			t.Errorf("got %v, want an error that names the mode", err)
		}
	})
}

func FuzzLoginAsAnAccount(f *testing.F) {
	f.Add("user\x00alice\x00database\x00user\x00\x00", message('R', "\x00\x00\x00\x0aSCRAM-SHA-256\x00\x00"))
	f.Fuzz(func(t *testing.T, parameters, fromServer string) {
		_, server, _ := startAs(startupWith(3<<16, parameters), fromServer, false)
		if server.Out == "" {
			return
		}
		m, err := parseStartup([]byte(server.Out[:binary.BigEndian.Uint32([]byte(server.Out))]))
		if err != nil || m.parameters["user"] != "reader" {
			t.Errorf("the server gets %q: %v", server.Out, err)
		}
	})
}
