// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// deadlineSpread is how far apart the nodes may carry out a deadline, unless they report a larger clock error.
const deadlineSpread = 5 * time.Millisecond

// patienceInFault limits a sign-in that is allowed to fail.
const patienceInFault = 4 * time.Second

// user has one session. It does not change after the sign-in.
type user struct {
	subject, session string
	laptop           *harness.Laptop
	key              tls.Certificate
}

func (w *world) newSubject() string {
	w.subjects++
	return fmt.Sprint("user", w.subjects)
}

// login runs "curfew login" through the balancer: with a machine's token, or without one at the provider.
func (w *world) login(subject, token string) (*user, error) {
	patience := harness.Timeout
	if w.faulty {
		patience = patienceInFault
	}
	return w.loginWithin(patience, subject, token)
}

// loginWithin is login with a limit. The error of a sign-in that hangs wraps context.DeadlineExceeded.
func (w *world) loginWithin(patience time.Duration, subject, token string) (*user, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	u := &user{subject: subject, laptop: harness.NewLaptop(w.t)}
	u.laptop.Env = []string{"CURFEW_AGENT=" + w.balancer.addr, "SSL_CERT_FILE=" + w.authority.file}

	how := "--no-browser"
	if token != "" {
		how = "--token-env=TOKEN"
	}
	cmd := u.laptop.Command(w.t, "login", how, "-o", "json")
	var out, said bytes.Buffer
	cmd.Env = append(cmd.Env, "TOKEN="+token)
	cmd.Stdout = &out
	stderr := kit.Must(cmd.StderrPipe())(w.t)
	kit.Check(w.t, cmd.Start())

	kill := func() { _ = cmd.Process.Kill() } // it may have exited
	defer context.AfterFunc(ctx, kill)()

	var browserErr error
	for lines := bufio.NewScanner(io.TeeReader(stderr, &said)); lines.Scan(); {
		if page := startPage.FindString(lines.Text()); page != "" {
			if browserErr = w.browse(ctx, page, subject); browserErr != nil {
				kill()
			}
		}
	}
	if err := cmd.Wait(); err != nil {
		return nil, fmt.Errorf("curfew login: %w: %s", errors.Join(err, browserErr, ctx.Err()), &said)
	}
	w.admit(u, out.Bytes())
	return u, nil
}

var startPage = regexp.MustCompile(`https://\S+/start/\S+`)

// browse follows a sign-in like a browser. Each request has a connection of its own, and so reaches any node.
func (w *world) browse(ctx context.Context, page, subject string) error {
	jar, _ := cookiejar.New(nil) // it never fails
	browser := &http.Client{Jar: jar,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: w.authority.roots}, DisableKeepAlives: true},
		CheckRedirect: func(next *http.Request, _ []*http.Request) (err error) {
			if strings.HasPrefix(next.URL.String(), w.provider.URL+"/auth") {
				next.URL, err = next.URL.Parse(w.provider.authorize(next.URL.Query(), subject))
			}
			return err
		}}
	request := kit.Must(http.NewRequestWithContext(ctx, http.MethodGet, page, nil))(w.t)
	answer, err := browser.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK && answer.Request.URL.Scheme == "https" { // the command reports its own page
		body, _ := io.ReadAll(answer.Body) // a part is enough
		return fmt.Errorf("%s: %s: %s", answer.Request.URL.Path, answer.Status, markup.ReplaceAll(body, nil))
	}
	return nil
}

var markup = regexp.MustCompile(`(?s)<style.*</style>|<[^>]*>|\n`)

// admit completes a user from the output and the files of "curfew login", and notes the deadline.
func (w *world) admit(u *user, output []byte) {
	var s api.Session
	kit.Check(w.t, json.Unmarshal(output, &s))
	u.session = s.ID.String()
	keys, err := filepath.Glob(filepath.Join(u.laptop.Home, "curfew", "*", "key.pem"))
	if len(keys) != 1 {
		w.t.Fatalf("keys of %s: %v, %v", u.subject, keys, err)
	}
	u.key, err = tls.LoadX509KeyPair(filepath.Join(filepath.Dir(keys[0]), "cert.pem"), keys[0])
	kit.Check(w.t, err)

	at := time.Now()
	deadline := moment(at.Sub(programStart) + s.Deadline.Sub(at))
	spread := moment(max(deadlineSpread, w.clockError))
	e := end{kind: "deadline", began: deadline - spread}
	for i := range e.binds {
		e.binds[i] = deadline + spread
	}
	w.rec.addEnd(u.session, e)
	if w.faulty {
		w.rec.with(func(h *history) { h.spreading[u.session] = never })
		w.afterHealing(func() { w.rec.with(func(h *history) { h.spreading[u.session] = now() }) })
	}
	w.note("%s has session %s until %v ± %v", u.subject, u.session, deadline, spread)
	w.traffic.addVisited(u)
}
