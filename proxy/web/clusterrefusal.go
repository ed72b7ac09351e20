// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/service/kubeapi"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

var (
	// passedOn matches the paths at which an API server passes on the answer of a kubelet or a pod.
	passedOn = lazy.Regexp(
		`^/api/v1/(namespaces/[^/]+/)?(pods|services|nodes)/[^/]+/(proxy|log|exec|attach|portforward)`)
	// unlistedName finds the user or group that the token may not impersonate, in a Status as JSON or protobuf.
	unlistedName = lazy.Regexp(`"(curfew:.*?)\\?" is forbidden: .* cannot impersonate`)
)

// maxStatus is how much of a refusal is searched, in bytes.
const maxStatus = 4 << 10

// checkLogin returns an error if the API server has rejected the token, and explains a refused impersonation.
//
// A pod, a kubelet or an aggregated API can send the same codes for other reasons. The server names a flow schema only
// after the login, and never for the paths in passedOn.
func checkLogin(r *http.Response) error {
	if r.Header.Get("X-Kubernetes-Pf-Flowschema-Uid") != "" || passedOn().MatchString(r.Request.URL.Path) {
		return nil
	}

	switch r.StatusCode {
	case http.StatusUnauthorized:
		return connOf(r.Request).loginFailed(endtext.ErrClusterTokenRejected)

	case http.StatusForbidden:
		start, err := io.ReadAll(io.LimitReader(r.Body, maxStatus))
		if err != nil {
			return err
		}
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(start), r.Body), r.Body}

		if found := unlistedName().FindSubmatch(start); found != nil {
			kubeapi.Warn(r.Header, "curfew: the cluster doesn't let the agent impersonate "+string(found[1])+
				"; contact your administrator")
		}
	}
	return nil
}

// loginFailed reports a failure that only an operator can mend, and returns it as a refusal.
func (c *conn) loginFailed(why error) error {
	refusal := session.Refuse(session.ReasonUpstreamLogin, why)
	c.gateway.LoginFailed(refusal)
	return refusal
}

// refusal returns the answer to a request that is not forwarded, or that the cluster has not answered.
func (k *Kubernetes) refusal(why error) http.HandlerFunc {
	reason := session.ReasonOf(why)
	if reason == session.ReasonInternal { // an error of HTTP has no reason
		reason = session.ReasonRelayError
	}

	e := endtext.Of(k.Service, reason, why).APIError()
	message := e.Message
	if errors.Is(why, session.ErrRequestDenied) && !errors.Is(why, endtext.ErrNoDecision) {
		message = "for this request, " + message
	}
	if e.Hint != "" {
		message += "; " + e.Hint
	}
	return failure(message, e.Code != api.CodeUnavailable && e.Code != api.CodeTooMany)
}

func forbidden(message string) http.HandlerFunc { return failure(message, true) }

func failure(message string, denied bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		code, header, body := kubeapi.Failure("curfew: "+message, denied)
		maps.Copy(w.Header(), header)
		w.WriteHeader(code)
		_, _ = w.Write(body) // the client may be gone
	}
}
