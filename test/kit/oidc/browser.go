// SPDX-License-Identifier: Apache-2.0

//go:build unix

package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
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
	"time"
)

// Browser is a simulated browser with a user. It follows redirects, keeps cookies and fills in the provider's forms. It is not safe for
// concurrent use.
type Browser struct {
	// User is the name to sign in with. With an empty name the user declines.
	User string
	// Code is the code of a device. The user enters it once, on the first page that asks for one.
	Code string
	// Passwords counts the entered passwords.
	Passwords int
	client    *http.Client
	visited   map[string]int
}

// Visited returns the number of requests to a host:port.
func (b *Browser) Visited(host string) int { return b.visited[host] }

// Client returns the browser's HTTP client, which has its cookies and follows no redirect.
func (b *Browser) Client() *http.Client { return b.client }

// On makes the browser connect with dial, for example from another host.
func (b *Browser) On(dial func(address string) (net.Conn, error)) {
	b.client.Transport.(*http.Transport).DialContext = func(_ context.Context, _, address string) (net.Conn, error) { return dial(address) }
}

// maxSteps limits a walk, in case redirects form a loop.
const maxSteps = 40

// NewBrowser returns a browser without cookies. It trusts roots for https pages.
func NewBrowser(user string, roots *x509.CertPool) *Browser {
	jar, _ := cookiejar.New(nil) // returns no error
	return &Browser{User: user, visited: map[string]int{}, client: &http.Client{
		Jar:           jar,
		Timeout:       30 * time.Second,
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Page is the last page of a walk.
type Page struct {
	URL    *url.URL
	Status int // 0 if stop prevented the request
	Header http.Header
	Body   string
}

// Walk opens start and signs in as a user does. It follows redirects and submits forms until a page has neither. It also ends before a
// URL for which stop returns true. stop may be nil.
func (b *Browser) Walk(ctx context.Context, start string, stop func(*url.URL) bool) (Page, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, start, nil)
	if err != nil {
		return Page{}, err
	}
	for range maxSteps {
		if stop != nil && stop(req.URL) {
			return Page{URL: req.URL}, nil
		}
		page, err := b.fetch(req)
		if err != nil {
			return Page{}, err
		}
		if req, err = b.next(ctx, page); err != nil || req == nil {
			return page, err
		}
	}
	return Page{}, errors.New("too many redirects")
}

func (b *Browser) fetch(req *http.Request) (Page, error) {
	b.visited[req.URL.Host]++
	resp, err := b.client.Do(req)
	if err != nil {
		return Page{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return Page{}, err
	}
	return Page{URL: req.URL, Status: resp.StatusCode, Header: resp.Header, Body: string(body)}, nil
}

var (
	formAction  = regexp.MustCompile(`<form[^>]*\baction="([^"]*)"`)
	hiddenInput = regexp.MustCompile(`<input[^>]*type="hidden"[^>]*name="([^"]*)"[^>]*value="([^"]*)"`)
	abortLink   = regexp.MustCompile(`href="([^"]*/abort)"`)
	abortButton = regexp.MustCompile(`<button[^>]*\bname="abort"`)
	codeInput   = regexp.MustCompile(`type="text" name="user_code"`)
)

// next returns the user's next request, or nil if the page needs none.
func (b *Browser) next(ctx context.Context, page Page) (*http.Request, error) {
	if page.Status >= 300 && page.Status <= 399 {
		return b.follow(ctx, page, page.Header.Get("Location"))
	}
	form := formAction.FindStringSubmatch(page.Body)
	if page.Status != http.StatusOK || form == nil {
		return nil, nil
	}
	if abort := abortLink.FindStringSubmatch(page.Body); abort != nil && b.User == "" {
		return b.follow(ctx, page, html.UnescapeString(abort[1]))
	}
	asksForCode := codeInput.MatchString(page.Body)
	if asksForCode && b.Code == "" {
		return nil, nil
	}
	action, err := page.URL.Parse(html.UnescapeString(form[1]))
	if err != nil {
		return nil, fmt.Errorf("form: %w", err)
	}
	fields := url.Values{"login": {b.User}, "username": {b.User}, "user": {b.User},
		"user_name": {b.User}, "password": {"any"}}
	if strings.Contains(page.Body, `name="granted"`) {
		fields.Set("granted", "true")
	}
	if strings.Contains(page.Body, `name="logout"`) {
		fields.Set("logout", "yes")
	}
	if strings.Contains(page.Body, `type="password"`) {
		b.Passwords++
	}
	for _, input := range hiddenInput.FindAllStringSubmatch(page.Body, -1) {
		fields.Set(html.UnescapeString(input[1]), html.UnescapeString(input[2]))
	}
	if asksForCode {
		fields.Set("user_code", b.Code)
		b.Code = ""
	}
	if b.User == "" && abortButton.MatchString(page.Body) {
		fields.Set("abort", "yes")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, action.String(), strings.NewReader(fields.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Origin", page.URL.Scheme+"://"+page.URL.Host)
	return req, nil
}

func (b *Browser) follow(ctx context.Context, page Page, to string) (*http.Request, error) {
	u, err := page.URL.Parse(to)
	if err != nil {
		return nil, fmt.Errorf("redirect: %w", err)
	}
	return http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
}

// SignOut signs the browser out at the provider. The provider notifies relying parties that use back-channel logout.
func (b *Browser) SignOut(ctx context.Context, p *Provider) error {
	page, err := b.Walk(ctx, p.Issuer+"/session/end", nil)
	if err == nil && page.Status != http.StatusOK {
		err = fmt.Errorf("the provider answered %d", page.Status)
	}
	return err
}
