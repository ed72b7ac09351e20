// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity"
	userside "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
)

// browser follows redirects, and the pages of a sign-in that lead on by themselves. All hosts are on loopback.
type browser struct{ transport *http.Transport }

func newBrowser() *http.Client {
	jar, _ := cookiejar.New(nil) // never fails
	return &http.Client{Jar: jar, Timeout: 20 * time.Second, Transport: browser{&http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // the certificate is for another name
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+portOf(addr))
		},
	}}}
}

// stepLink finds the link that the script of a sign-in page follows.
var stepLink = regexp.MustCompile(`(?s)data-step="(?:leave|queue|return)".*?<a [^>]*?href="([^"]*)"`)

// RoundTrip turns a page that leads on into a redirect.
func (b browser) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if link := stepLink.FindSubmatch(page); link != nil {
		resp.StatusCode = http.StatusSeeOther
		resp.Header.Set("Location", html.UnescapeString(string(link[1])))
	}
	resp.Body = io.NopCloser(strings.NewReader(string(page)))
	return resp, nil
}

// signInBrowser signs in at the web application at addr, and returns the cookie for its host.
func signInBrowser(ctx context.Context, addr string) (string, error) {
	app, b := &url.URL{Scheme: "https", Host: webAuthority(addr)}, newBrowser()
	b.CheckRedirect = func(_ *http.Request, via []*http.Request) error {
		if len(via) > 20 {
			return errors.New("too many redirects")
		}
		return nil
	}
	if err := demoprovider.SignIn(ctx, b, app.String()+identity.EnterPath("/"), user); err != nil {
		return "", err
	}
	for _, c := range b.Jar.Cookies(app) {
		if c.Name == sessionCookie {
			return c.String(), nil
		}
	}
	return "", fmt.Errorf("the sign-in has set no cookie %s", sessionCookie)
}

// login does what curfew login does, with a simulated browser. home is curfew's configuration directory.
func login(ctx context.Context, home, gateway string) error {
	address, err := userside.ParseAddress(gateway)
	if err != nil {
		return err
	}
	trust := func(api.Fingerprint) (bool, error) { return true, nil }
	agent, err := userside.Connect(ctx, userside.Config{Home: home, Agent: address, Confirm: trust})
	if err != nil {
		return err
	}
	var browsing sync.WaitGroup
	defer browsing.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	open := func(page string) error {
		browsing.Go(func() {
			if err := demoprovider.SignIn(ctx, newBrowser(), page, user); err != nil {
				stop(err)
			}
		})
		return nil
	}
	if _, err := userside.Login(ctx, userside.LoginConfig{Agent: agent, Progress: io.Discard, OpenBrowser: open}); err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	return nil
}
