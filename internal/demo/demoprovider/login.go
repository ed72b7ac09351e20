// SPDX-License-Identifier: Apache-2.0

package demoprovider

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"strings"
)

const loginPath = "/login"

//go:embed login.html
var loginText string

var loginTemplate = template.Must(template.New("login").Parse(loginText))

func (p *Provider) loginPage(w http.ResponseWriter, r *http.Request) {
	p.writeLogin(w, http.StatusOK, r.URL.Query().Get("id"), "")
}

func (p *Provider) writeLogin(w http.ResponseWriter, status int, id, problem string) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; base-uri 'none'")
	w.WriteHeader(status)
	_ = loginTemplate.Execute(w, map[string]any{ // the browser may be gone
		"ID": id, "Users": p.storage.users(), "Problem": problem,
	})
}

// login handles the form and redirects the browser. The demo has no passwords and no consent.
func (p *Provider) login(w http.ResponseWriter, r *http.Request, next func(context.Context, string) string) {
	id := r.PostFormValue("id")
	switch err := p.storage.signIn(id, r.PostFormValue("username")); {
	case errors.Is(err, errNoUser):
		p.writeLogin(w, http.StatusForbidden, id, "There is no such user.")
	case err != nil:
		p.writeLogin(w, http.StatusBadRequest, "", "This sign-in has expired. Please start again.")
	default:
		http.Redirect(w, r, next(r.Context(), id), http.StatusSeeOther)
	}
}

// SignIn signs a user in at this provider: see the function SignIn.
func (p *Provider) SignIn(ctx context.Context, client *http.Client, start, user string) error {
	return SignIn(ctx, client, start, user)
}

// SignIn simulates a user with a browser. It opens start, signs in as user at a demo provider of this host, and follows the redirects.
// client must keep cookies and trust the agent's certificate.
func SignIn(ctx context.Context, client *http.Client, start, user string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, start, nil)
	if err != nil {
		return fmt.Errorf("sign in: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("sign in: %w", err)
	}
	// Only the URL matters. Reading the page keeps its connection for the form.
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20))
	_ = resp.Body.Close()

	at := *resp.Request.URL
	if !isLoginPage(&at) {
		return fmt.Errorf("sign in: %s is not a demo provider", start)
	}
	for range 2 { // an authentication within the second of an end does not count, and the agent asks for another
		if at, err = submitLogin(ctx, client, at, user); err != nil || !isLoginPage(&at) {
			return err
		}
	}
	return errors.New("sign in: the provider keeps asking for the user")
}

func isLoginPage(at *url.URL) bool { return at.Hostname() == "127.0.0.1" && at.Path == loginPath }

// submitLogin fills in the form of a login page, and returns where the browser ends up.
func submitLogin(ctx context.Context, client *http.Client, at url.URL, user string) (url.URL, error) {
	form := url.Values{"id": {at.Query().Get("id")}, "username": {user}}
	at.RawQuery = ""
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at.String(), strings.NewReader(form.Encode()))
	if err != nil {
		return at, fmt.Errorf("sign in: %w", err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := client.Do(req)
	if err != nil {
		return at, fmt.Errorf("sign in: %w", err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return at, fmt.Errorf("sign in: %s responded with %s", resp.Request.URL.Host, resp.Status)
	}
	return *resp.Request.URL, nil
}
