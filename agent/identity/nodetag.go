// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Only the node where a sign-in began knows it, but a browser or a client that continues it can reach any node of the cluster. So the secrets
// that they bring back begin with Config.NodeTag and a dot, and each node can forward the request to the right one.

// maxTaggedBody is the maximum length of a request in JSON in which NodeTagOf looks for a secret.
const maxTaggedBody = 16 << 10

func (c *Config) newSecret() string {
	if c.NodeTag == "" {
		return randomText()
	}
	return c.NodeTag + "." + randomText()
}

// NodeTagOf returns the tag of the node that must serve a request, or "" if any node can. The body can still be read afterwards.
func NodeTagOf(r *http.Request) string {
	var secret string
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, pathStart):
		secret = strings.TrimPrefix(path, pathStart)
	case strings.HasPrefix(path, pathLogout):
		secret = strings.TrimPrefix(path, pathLogout)
	case r.Method == http.MethodPost && strings.HasPrefix(path, pathCallback+"/"):
		form, _ := url.ParseQuery(string(peek(r, maxForm))) // what is wrong has no tag
		secret = form.Get("RelayState")
	case path == pathCallback, strings.HasPrefix(path, pathCallback+"/"), strings.HasPrefix(path, pathSignedOut):
		secret = r.URL.Query().Get("state")
	case path == pathSignedIn, path == pathSignedInApp:
		secret = r.URL.Query().Get("code")
	case path == api.PathLoginComplete, path == api.PathDevicePoll:
		secret = secretInBody(r)
	}
	tag, _, found := strings.Cut(secret, ".")
	if !found {
		return ""
	}
	return tag
}

// BeginsSignIn reports whether a request can be the first step of a sign-in.
func BeginsSignIn(r *http.Request) bool {
	switch r.URL.Path {
	case api.PathLogin, api.PathLoginDevice, api.PathLoginToken, pathEnter:
		return true
	}
	return false
}

// secretInBody returns the secret in an api.LoginComplete or api.DevicePoll, or "" if there is none.
func secretInBody(r *http.Request) string {
	var request struct {
		Code  string `json:"code"`
		Login string `json:"login"`
	}
	if json.Unmarshal(peek(r, maxTaggedBody), &request) != nil {
		return ""
	}
	return request.Code + request.Login // one of them is empty
}

// peek returns the beginning of a body, up to limit bytes. The body can still be read afterwards.
func peek(r *http.Request, limit int64) []byte {
	body, _ := io.ReadAll(io.LimitReader(r.Body, limit)) // the next reader gets the error, too
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(body), r.Body), r.Body}
	return body
}

// WriteNodeUnreachable answers a request for another node that does not answer.
func WriteNodeUnreachable(w http.ResponseWriter, r *http.Request) {
	e := &api.Error{Code: api.CodeUnavailable,
		Message: "no response from the node where this sign-in started", Hint: "run `curfew login` again"}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		writeError(w, e)
		return
	}
	writeErrorPage(w, r, e)
}
