// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// maxToken is the maximum length of a token at the agent, in bytes.
const maxToken = 64 << 10

// TokenSource returns the current token.
type TokenSource func() (string, error)

// TokenFile reads the token from a file each time. Its errors are *api.Error.
func TokenFile(path string) TokenSource {
	return func() (string, error) {
		f, err := os.Open(path)
		if err != nil {
			return "", badToken(path, reasonOf(err))
		}
		defer f.Close()
		b, err := io.ReadAll(io.LimitReader(f, 2*(maxToken+2))) // too long even in UTF-16 with a mark
		if err != nil {
			return "", badToken(path, reasonOf(err))
		}
		if b, err = textfile.DecodeKey(b); err != nil {
			return "", badToken(path, err)
		}
		return checkToken(path, string(b))
	}
}

// TokenEnv reads the token from an environment variable. Its errors are *api.Error.
func TokenEnv(name string) TokenSource {
	return func() (string, error) {
		token, ok := os.LookupEnv(name)
		if !ok {
			return "", badToken("$"+name, errors.New("is not set"))
		}
		return checkToken("$"+name, token)
	}
}

func checkToken(from, token string) (string, error) {
	token = strings.TrimSpace(token)
	switch {
	case token == "":
		return "", badToken(from, errors.New("is empty"))
	case len(token) > maxToken || strings.Count(token, ".") != 2:
		return "", badToken(from, errors.New("doesn't contain a token (JWT)"))
	}
	return token, nil
}

func badToken(from string, err error) error {
	return &api.Error{Code: api.CodeBadRequest, Message: fmt.Sprintf("the token in %s: %v", from, err), Cause: err,
		Hint: "it must contain exactly one unmodified token; see docs/guides/machines.md"}
}

// reasonOf returns err without the operation and the name of the file.
func reasonOf(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// TokenLogin signs in with the tokens of a machine, always with the same key. It is not safe for concurrent use.
type TokenLogin struct {
	agent   *Agent
	source  TokenSource
	machine string
	key     *Key
}

// NewTokenLogin returns a TokenLogin for an agent. Machine is the agent's name for the issuer of the token. It may be empty if the agent
// has only one name for the issuer.
//
// It uses the key in the store if that is a machine's, because the agent accepts a token with one key only. Otherwise it makes a new key.
func NewTokenLogin(agent *Agent, source TokenSource, machine string) (*TokenLogin, error) {
	l := &TokenLogin{agent: agent, source: source, machine: machine}
	var err error
	if last, lastErr := agent.Store.LoadSession(); lastErr == nil && last.Method == methodToken {
		if cert, loadErr := agent.Store.LoadKey(); loadErr == nil {
			l.key, err = keyOf(cert)
			return l, err
		}
	}
	l.key, err = NewKey()
	return l, err
}

// methodToken is api.Session.Method after a sign-in with a token.
const methodToken = "token"

// SignIn signs in with the current token, and stores the session and the key. If there is a session of the same key, the new one
// replaces it, and connections go on.
func (l *TokenLogin) SignIn(ctx context.Context) (api.Session, error) {
	token, err := l.readToken()
	if err != nil {
		return api.Session{}, err
	}
	return l.signIn(ctx, token)
}

func (l *TokenLogin) readToken() (string, error) { return l.source() }

func (l *TokenLogin) signIn(ctx context.Context, token string) (sess api.Session, err error) {
	agent := l.agent.withCert(l.key.Certificate()).via(l.agent.toNodes(func(n api.CatalogNode) bool {
		return slices.Contains(n.Machines, l.machine) || l.machine == "" && len(n.Machines) > 0
	}))
	if err := agent.do(ctx, http.MethodPost, api.PathLoginToken, api.LoginToken{Token: token, Machine: l.machine}, &sess); err != nil {
		return api.Session{}, err
	}
	return sess, agent.keep(ctx, l.key, sess)
}

// Watch signs in, and keeps the machine signed in until ctx is done. It signs in again when the token changes, and before the session
// ends. It calls report for each session and each error. It returns only the error of the first sign-in.
func (l *TokenLogin) Watch(ctx context.Context, report func(api.Session, error)) error {
	token, err := l.readToken()
	if err != nil {
		return err
	}
	sess, err := l.signIn(ctx, token)
	if err != nil {
		return err
	}
	report(sess, nil)
	r := renewal{login: l, report: report}
	r.run(ctx, token, sess)
	return nil
}
