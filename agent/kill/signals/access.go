// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/sync/singleflight"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Access has the agent's credentials at a transmitter: a token, or those of an OAuth client that gets short-lived tokens (RFC
// 6749, section 4.4). The zero value has none.
type Access struct {
	Token string // a bearer token; then the other fields are empty

	TokenEndpoint string
	ClientID      string
	ClientSecret  string
	Scope         string // such as "ssf.manage ssf.read"; may be empty
}

// accessTokens adds the tokens of an Access to requests. It is safe for concurrent use.
type accessTokens struct {
	fixed  string // Access.Token
	oauth  clientcredentials.Config
	client *http.Client

	flight  singleflight.Group
	current atomic.Pointer[oauth2.Token] // from the token endpoint; nil if a new one is needed
}

func newAccessTokens(a Access, client *http.Client) *accessTokens {
	return &accessTokens{fixed: a.Token, client: client, oauth: clientcredentials.Config{ClientID: a.ClientID, ClientSecret: a.ClientSecret,
		TokenURL: a.TokenEndpoint, Scopes: strings.Fields(a.Scope), AuthStyle: oauth2.AuthStyleInHeader}}
}

// authorize adds a token to a request. If the transmitter does not accept the token, the caller must call refused: the next
// request then gets a new one.
func (a *accessTokens) authorize(r *http.Request) (refused func(), err error) {
	if a.oauth.ClientID == "" {
		if a.fixed != "" {
			r.Header.Set("Authorization", "Bearer "+a.fixed)
		}
		return func() {}, nil
	}
	v, err, _ := a.flight.Do("", func() (any, error) { return a.get(r.Context()) })
	if err != nil {
		return nil, fmt.Errorf("access token: %w", err)
	}
	token := v.(*oauth2.Token)
	r.Header.Set("Authorization", "Bearer "+token.AccessToken)
	return func() { a.current.CompareAndSwap(token, nil) }, nil
}

// get returns the current token, or a new one if that expires within seconds.
func (a *accessTokens) get(ctx context.Context) (*oauth2.Token, error) {
	if token := a.current.Load(); token.Valid() {
		return token, nil
	}
	token, err := a.oauth.Token(context.WithValue(ctx, oauth2.HTTPClient, a.client))
	if answer, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text quotes the answer
		return nil, fmt.Errorf("%s responded with status %d", a.oauth.TokenURL, answer.Response.StatusCode)
	}
	if err != nil {
		return nil, err
	}
	if token.Type() != "Bearer" || !bearerToken().MatchString(token.AccessToken) {
		return nil, errors.New("the response has no bearer token")
	}
	a.current.Store(token)
	return token, nil
}

// bearerToken is the grammar of RFC 6750, section 2.1.
var bearerToken = lazy.Regexp(`^[A-Za-z0-9._~+/-]+=*$`)
