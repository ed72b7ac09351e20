// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// purpose is why a device goes to the provider.
type purpose int

const (
	signIn purpose = iota
	extend
	stepUp
)

// device holds the credentials of one login.
type device interface {
	// authenticate returns the ID of the device's session afterwards.
	authenticate(n *harness.Node, why purpose, v visitor) (string, error)
	connect(n *harness.Node, service string) (net.Conn, error)
	signOut(n *harness.Node) error
}

// browser has cookies by host and name.
type browser struct {
	*site

	mu      sync.Mutex // for connections that open at the same time
	cookies map[[2]string]string
}

func (s *site) newBrowser() *browser { return &browser{site: s, cookies: map[[2]string]string{}} }

func (b *browser) SetCookies(u *url.URL, list []*http.Cookie) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, c := range list {
		if c.MaxAge >= 0 { // a thief keeps a cookie that a sign-out deletes
			b.cookies[[2]string{u.Host, c.Name}] = c.Value
		}
	}
}

func (b *browser) Cookies(u *url.URL) (list []*http.Cookie) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for key, value := range b.cookies {
		if key[0] == u.Host {
			list = append(list, &http.Cookie{Name: key[1], Value: value})
		}
	}
	return list
}

// client returns a client that follows redirects up to the provider's page.
func (b *browser) client(n *harness.Node) *http.Client {
	dial := func(_ context.Context, _, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return n.Host.Dial("", "127.0.0.1:"+port, harness.Timeout)
	}
	return &http.Client{Jar: b, Timeout: harness.Timeout,
		Transport: &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		CheckRedirect: func(r *http.Request, before []*http.Request) error {
			if r.URL.Path == "/auth" || len(before) > 20 {
				return http.ErrUseLastResponse
			}
			return nil
		}}
}

// open opens a link, and returns the last page. Without a visitor, it stops at the provider.
func (b *browser) open(n *harness.Node, link string, v *visitor) ([]byte, error) {
	client := b.client(n)
	defer client.CloseIdleConnections()
	for range 3 { // the agent sends a browser to the provider twice at most
		answer, err := client.Get(link)
		if err != nil {
			return nil, err
		}
		page, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if answer.StatusCode == http.StatusOK {
			return page, err
		}
		next, err := answer.Location()
		if err != nil || v == nil {
			return nil, fmt.Errorf("%s: %s", answer.Request.URL, answer.Status)
		}
		link = v.answer(b.t, next.Query())
	}
	return nil, errors.New("the sign-in does not end")
}

func application(service string) string {
	if service == "prod" {
		return application("open") + "/prod"
	}
	return "https://" + service + ".curfew.test:8443"
}

func (b *browser) enter(n *harness.Node, why purpose, v *visitor) error {
	const path = "/.curfew/sign-in?to=/"
	_, err := b.open(n, [...]string{
		signIn: application("open") + path + "&keep=1",
		extend: application("open") + path,
		stepUp: application("vault") + path + "&keep=1",
	}[why], v)
	return err
}

func (b *browser) authenticate(n *harness.Node, why purpose, v visitor) (string, error) {
	if err := b.enter(n, why, &v); err != nil {
		return "", err
	}
	return idIn(b.open(n, "https://"+gateway+"/v1/session", nil))
}

func idIn(answer []byte, err error) (string, error) {
	var s struct{ ID string }
	err = cmp.Or(err, json.Unmarshal(answer, &s))
	return s.ID, err
}

func (b *browser) connect(n *harness.Node, service string) (net.Conn, error) {
	client := b.client(n)
	defer client.CloseIdleConnections()
	ws, _, err := websocket.Dial(b.t.Context(), application(service), &websocket.DialOptions{HTTPClient: client})
	if err != nil {
		return nil, err
	}
	return websocket.NetConn(b.t.Context(), ws, websocket.MessageBinary), nil
}

func (b *browser) signOut(n *harness.Node) error {
	_, err := b.open(n, "https://"+gateway+"/.curfew/sign-out", nil)
	return err
}

// terminal runs the curfew command, for a person or a machine.
type terminal struct {
	*site
	laptop  *harness.Laptop
	machine bool
	key     tls.Certificate // a copy, which no end wipes
}

func (c *terminal) authenticate(n *harness.Node, why purpose, v visitor) (string, error) {
	args := [...]string{
		signIn: "login --no-browser --accept-new " + gateway,
		extend: "extend --no-browser",
		stepUp: "login --no-browser --service vault",
	}[why]
	if c.machine {
		args = "login --token-env TOKEN --accept-new " + gateway
	}
	id, err := idIn(c.run(n, v, strings.Fields(args+" -o json")...))
	if err != nil {
		return "", err
	}

	c.key = c.laptop.Credentials(c.t).TLS(c.t, "").Certificates[0]
	return id, nil
}

// run runs a command on a node's host, and opens the link that it prints.
func (c *terminal) run(n *harness.Node, v visitor, args ...string) ([]byte, error) {
	l := c.laptop
	l.Host = n.Host
	l.Env = []string{"TOKEN=" + c.provider.machineToken(c.t, v)}

	r := l.Watch(c.t, l.Command(c.t, args...), func(line string) {
		if strings.HasPrefix(line, "https://") {
			_, _ = c.newBrowser().open(n, line, &v) // the command reports a refusal
		}
	})
	if r.Code != 0 {
		return nil, fmt.Errorf("exit status %d: %s", r.Code, r.Stderr)
	}
	return []byte(r.Stdout), nil
}

func (c *terminal) connect(n *harness.Node, service string) (net.Conn, error) {
	conn, err := n.Host.Dial("", gateway, harness.Timeout)
	if err != nil {
		c.t.Error(err) // this is no refusal
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{c.key}, ServerName: service, InsecureSkipVerify: true}
	return tls.Client(conn, config), nil
}

func (c *terminal) signOut(n *harness.Node) error {
	_, err := c.run(n, visitor{}, "logout")
	return err
}
