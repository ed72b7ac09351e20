// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

const (
	noSchema = 1 << 4
	password = "correct horse\x00"
)

var (
	serverGreeting = greeting{
		version: "5.5.5-10.11.6-MariaDB", id: 77,
		capabilities: basic&^clientMySQL | clientSSL | clientConnectWithDB | noSchema | 0x1d<<32,
		collation:    utf8mb4, status: 2, salt: []byte(salt), plugin: nativePassword,
	}
	hello = packets(0, string(serverGreeting.body()))
)

func responseWith(c capabilities, plugin, proof string) string {
	return string((&credentials{capabilities: c, user: "app", plugin: plugin, proof: []byte(proof)}).response())
}

func switchTo(plugin, data string) string { return "\xfe" + plugin + "\x00" + data }

// logIn runs a login in a tunnel, and returns what each side gets.
func logIn(fromClient, fromServer string, change func(*wire.Setup)) (toClient, toServer string, err error) {
	client, server := &wiretest.Conn{In: turns(fromClient)}, &wiretest.Conn{In: turns(fromServer)}
	h, s := &Handler{Service: NewService(Config{}), Aliases: aliasMap{}}, wiretest.Setup(client, server, false)
	defer h.Close()
	if change != nil {
		change(s)
	}
	if _, err = h.Start(s); err != nil {
		_ = h.Refuse(client, wire.Notice{Message: "notice"})
	}
	return client.Out, server.Out, err
}

func TestServerGetsTheClientsCapabilities(t *testing.T) {
	const wanted = basic&^clientMySQL | 1<<32
	toClient, toServer, err := logIn(packets(1, responseWith(wanted, nativePassword, salt)), hello+packets(3, ok),
		func(s *wire.Setup) { s.ServerTLS = true })
	response := responseWith(wanted|clientSSL, nativePassword, salt)
	if want := packets(1, response[:sslRequestSize]) + "<TLS>" + packets(2, response); err != nil || toServer != want {
		t.Errorf("%v; the server gets %q, want %q", err, toServer, want)
	}
	if toClient != hello+packets(2, ok) {
		t.Errorf("the client gets %q", toClient)
	}
}

func TestNoPasswordInClearText(t *testing.T) {
	for _, plugin := range clearTextPlugins {
		toClient, toServer, _ := logIn(packets(1, responseWith(basic, plugin, password), password),
			hello+packets(2, switchTo(plugin, ""), denied), nil)
		r := &wiretest.Relay{Tracker: withEOF()}
		for _, turn := range turns(ask(changeUser), answer(switchTo(plugin, "")), ask(password), answer(denied)) {
			r.Send(turn, 1)
		}
		if toServer += string(r.ToServer); strings.Contains(toServer, password) {
			t.Errorf("%s: the server gets %q", plugin, toServer)
		}
		if toClient += string(r.ToClient); strings.Count(toClient, "upstream_tls") != 2 {
			t.Errorf("%s: the client gets %q", plugin, toClient)
		}
	}
}

func TestUnrequestedTLSPermitsNoPasswordInClearText(t *testing.T) {
	for _, plugin := range clearTextPlugins {
		toClient, toServer, _ := logIn(packets(1, responseWith(basic, plugin, password), password),
			hello+packets(3, switchTo(plugin, ""), denied), func(s *wire.Setup) { s.PreferTLS = true })

		if !strings.Contains(toServer, "<TLS>") || strings.Contains(toServer, password) {
			t.Errorf("%s: the server gets %q", plugin, toServer)
		}
		if !strings.Contains(toClient, "upstream_tls") {
			t.Errorf("%s: the client gets %q", plugin, toClient)
		}
	}
}

// The salt is that of the last plugin, which is not always that of the greeting.
func TestPasswordIsEncryptedWithTheNewSalt(t *testing.T) {
	_, public := ownKey()
	other, r := &auth{salt: newSalt()}, &wiretest.Relay{Tracker: withEOF()}
	for _, turn := range turns(ask(changeUser), answer(switchTo(sha256Password, string(other.salt))), ask(password)) {
		r.Send(turn, 5)
	}
	r.ToServer = nil
	r.Send(answer("\x01"+string(public)), 5)
	if got, err := other.decrypt(r.ToServer[headerSize:]); string(got) != password {
		t.Errorf("the server decrypts %q, %v", got, err)
	}
}

func TestLoginIsNeverInterrupted(t *testing.T) {
	response, again := packets(1, responseWith(basic, "other", "")), packets(2, switchTo(nativePassword, salt))
	unusual := credentials{capabilities: basic | clientConnectWithDB, database: "\xff"}
	wrong, ended := packets(3, string(make([]byte, 20))), errors.New("ended")
	for name, tc := range map[string]struct {
		client, server, want string
		change               func(*wire.Setup)
	}{
		"port check":  {"", "", abandonedUser, nil},
		"garbage":     {packets(1, strings.Repeat("\x00", 40)), "", abandonedUser, nil},
		"gone later":  {response, again, wrong, nil},
		"short proof": {response + packets(3, "a"), again, wrong, nil},
		"empty password": {
			packets(1, responseWith(basic, cachingSHA2, ""), ""), packets(2, string(fullAuth)), packets(3, "\x00"), nil,
		},
		"invalid database": {packets(1, string(unusual.response())), packets(2, ok, denied), packets(0, "\x02\xff"), nil},
		"killed":           {response, "", abandonedUser, func(s *wire.Setup) { wiretest.ProxyOf(s).Ended = ended }},
		"not admitted": {response, packets(2, ok), packets(0, "\x01"), func(s *wire.Setup) {
			wiretest.ProxyOf(s).OnAdmit = func(wire.Conn) error { return ended }
		}},
	} {
		toClient, toServer, err := logIn(tc.client, hello+tc.server, tc.change)
		if err == nil || !strings.Contains(toServer, tc.want) || strings.HasSuffix(toClient, ok) {
			t.Errorf("%s: %v; the server gets %q, and the client %q", name, err, toServer, toClient)
		}
	}
}

func TestStrangersHoldFewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		service := NewService(Config{})
		greet := func() *Handler {
			h := &Handler{Service: service, DialSpare: func(context.Context) (wire.Conn, error) {
				dials.Add(1)
				return &wiretest.Conn{In: turns(hello)}, nil
			}}
			_ = h.BeforeTLS(&wiretest.Conn{})
			return h
		}
		for range 100 {
			greet().Close()
		}
		for i := range 100 {
			if g := greet().shown; (g.id == serverGreeting.id) != (i < maxSpares) || g.version != serverGreeting.version {
				t.Fatalf("stranger %d is greeted with %+v", i, g)
			}
		}
		if dials.Load() != maxSpares {
			t.Errorf("%d connections", dials.Load())
		}
		time.Sleep(spareLife + time.Second)
		if greet().shown.id != serverGreeting.id {
			t.Error("the spares have not expired")
		}
	})
}

// A pool opens all its connections at once, and keeps what their greetings say about the server.
func TestFirstClientsGetTheGreetingOfAFarServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := NewService(Config{})
		dial := func(context.Context) (wire.Conn, error) {
			time.Sleep(2 * spareTimeout)
			return &wiretest.Conn{In: turns(hello)}, nil
		}

		for range 2 * maxSpares {
			go func() {
				if g, _ := service.greetStranger(dial); g.version != serverGreeting.version {
					t.Errorf("a client is greeted with %+v", g)
				}
			}()
		}
		time.Sleep(time.Minute)
	})
}

// FuzzLogin checks that messages keep their parts, and that no bytes of either side upset a login.
func FuzzLogin(f *testing.F) {
	f.Add(packets(1, responseWith(basic, cachingSHA2, ""), "\x02"), hello+packets(2, string(fullAuth), ok), true)
	f.Add("", packets(0, denied), false)
	f.Fuzz(func(t *testing.T, client, server string, serverTLS bool) {
		_, _, _ = logIn(client, server, func(s *wire.Setup) { s.ServerTLS = serverTLS })
		if g, err := parseGreeting([]byte(server[min(headerSize, len(server)):])); err == nil {
			if again, err := parseGreeting(g.body()); err != nil || !reflect.DeepEqual(again, g) {
				t.Errorf("%+v becomes %+v, %v", g, again, err)
			}
		}
		if c, err := parseResponse([]byte(client[min(headerSize, len(client)):]), ^capabilities(0)); err == nil {
			new(auth).begin(&c)
			again, err := parseResponse(c.response(), ^capabilities(0))
			if err != nil || string(again.response()) != string(c.response()) {
				t.Errorf("%+v becomes %+v, %v", c, again, err)
			}
		}
	})
}
