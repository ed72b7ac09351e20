// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"errors"
	"mime"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// push receives events from their transmitters (RFC 8935). It acknowledges an event after it has been carried out.
func (s *Signals) push(w http.ResponseWriter, r *http.Request) {
	to := s.receivers[r.PathValue("name")]
	if to == nil || len(to.tokens) == 0 {
		writeError(w, http.StatusNotFound, api.CodeNotFound, "no transmitter with this name is allowed to push events here")
		return
	}
	token, _ := bearer.Token(r)
	switch s.checkers.push.admit(r, to.tokens.Accept(token)) {
	case limited:
		s.cfg.Counts.Inc(EventLimited)
		writeError(w, http.StatusTooManyRequests, api.CodeTooMany, "too many failed attempts from this address")
		return
	case denied:
		code := codeUnknown
		if s.isTransmitter(token) {
			code = codeDenied
		} else {
			bearer.Challenge(w, r)
		}
		s.cfg.Counts.Inc(EventUnauthenticated)
		to.log.Warn("security event", "outcome", EventUnauthenticated, "source", source(r), "code", code)
		writeRefusal(w, refuse(code, "the bearer token doesn't belong to this transmitter"))
		return
	}
	body, err := readSET(w, r)
	if err != nil {
		err = to.failed(to.log.With("delivery", "push", "source", source(r)), &refusal{codeRequest, err})
	} else {
		err = to.take(r.Context(), body, "push")
	}
	answer(w, err)
}

// answer answers a push with the result of take.
func answer(w http.ResponseWriter, err error) {
	var refused *refusal
	switch {
	case err == nil:
		w.WriteHeader(http.StatusAccepted)
	case errors.As(err, &refused):
		writeRefusal(w, refused)
	case errors.Is(err, errFull):
		writeError(w, http.StatusTooManyRequests, api.CodeTooMany, err.Error())
	case errors.Is(err, jose.ErrNoKeys):
		writeError(w, http.StatusServiceUnavailable, api.CodeUnavailable, "the transmitter's keys are unavailable; try again")
	default:
		writeError(w, http.StatusServiceUnavailable, api.CodeUnavailable, "the event "+errNotDone.Error()+"; try again")
	}
}

// readSET reads the body of a push, which is a SET.
func readSET(w http.ResponseWriter, r *http.Request) (string, error) {
	if ct, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || ct != "application/secevent+jwt" {
		return "", errors.New("the content type must be application/secevent+jwt")
	}
	body, err := readBody(w, r, jose.MaxToken)
	return string(body), err
}

// isTransmitter reports whether any transmitter has a token, in constant time.
func (s *Signals) isTransmitter(token string) bool {
	found := false
	for _, r := range s.receivers {
		found = r.tokens.Accept(token) || found
	}
	return found
}

// refusalJSON is a refusal for the transmitter: RFC 8935, section 2.3, and RFC 8936, section 2.6.
type refusalJSON struct {
	Err         string `json:"err"`
	Description string `json:"description"`
}

func (r *refusal) json() refusalJSON {
	return refusalJSON{Err: r.code, Description: jose.Printable(r.Error())}
}

// writeRefusal answers a push with a refusal. All refusals have the same status: RFC 8935, section 2.3.
func writeRefusal(w http.ResponseWriter, refused *refusal) {
	w.Header().Set("Content-Language", "en")
	writeJSON(w, "application/json", http.StatusBadRequest, refused.json())
}
