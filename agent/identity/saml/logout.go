// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/crewjam/saml"

	"github.com/curfew-proxy/curfew/internal/session"
)

// participant identifies a user's session in logout messages, as the provider did at the sign-in. A sign-in keeps it as Tokens.IDToken.
type participant struct {
	NameID       saml.NameID `json:"name_id"`
	SessionIndex string      `json:"session_index"`
}

// LogoutURL returns the provider's page for signing out in a browser, or "" if the provider has none. Hint is Tokens.IDToken of the sign-in.
// The provider sends the browser back to Config.LogoutURL, with state. See AuthURL for posted requests.
func (p *Provider) LogoutURL(hint []byte, _, state string) string {
	var who participant
	s := p.current.Load()
	service, ok := s.logoutService()
	if !ok || json.Unmarshal(hint, &who) != nil {
		return ""
	}
	request, err := s.sp.MakeLogoutRequest(service.Location, who.NameID.Value, saml.WithSessionIndex(who.SessionIndex),
		func(r *saml.LogoutRequest) { r.ID, r.NameID = logoutID(state), &who.NameID })
	if err != nil {
		p.log.Error("logout request not created", "error", err)
		return ""
	}
	to, err := s.sendLogoutRequest(service, request, state)
	if err != nil {
		p.log.Error("logout request not created", "error", err)
	}
	return to
}

// logoutID returns the ID of a logout request with a state. The provider's answer must have it.
func logoutID(state string) string { return "id-" + state }

// Logout is a provider's order to end sessions.
type Logout struct {
	ID  string          // of the request
	Who []session.Match // the sessions

	indexes []string // the SessionIndex of each element of Who, if the request has any
}

// ReadLogout checks a logout request that a browser brings (SAML 2.0 Profiles, section 4.4). The caller must refuse an ID that was used before.
func (p *Provider) ReadLogout(r *http.Request) (Logout, error) {
	s, err := p.connected()
	if err != nil {
		return Logout{}, err
	}
	if err := scanMessage(r, "LogoutRequest"); err != nil {
		return Logout{}, err
	}
	request, err := s.sp.ValidateLogoutRequest(r)
	if err != nil && p.refreshKeys(r.Context()) {
		s = p.current.Load()
		request, err = s.sp.ValidateLogoutRequest(r)
	}
	if err != nil {
		return Logout{}, reasonOf(err)
	}
	if request.NameID == nil || request.NameID.Value == "" {
		return Logout{}, errors.New("the request doesn't identify a user")
	}
	l, user := Logout{ID: request.ID}, session.Match{Issuer: s.cfg.Issuer, Subject: request.NameID.Value}
	if s.cfg.Attributes.Subject != "" {
		user.Subject = "" // the NameID is not the subject
	}
	for _, index := range request.AllSessionIndexes() {
		if index.Value != "" {
			user.SID = sessionID(request.NameID.Value, index.Value)
			l.Who, l.indexes = append(l.Who, user), append(l.indexes, index.Value)
		}
	}
	if len(l.Who) == 0 {
		l.Who = []session.Match{user}
	}
	if err := l.Who[0].Check(); err != nil {
		return l, fmt.Errorf("with attributes.subject, users cannot be found by their NameID: %w", err)
	}
	return l, nil
}

// ErrNoLogoutService is the error of AnswerLogout if the provider takes no answers.
var ErrNoLogoutService = errors.New("the provider's metadata has no usable SingleLogoutService")

// AnswerLogout returns where to send the browser with the answer to a logout request. Ended says whether the sessions have ended.
// See AuthURL for posted answers.
func (p *Provider) AnswerLogout(id, relayState string, ended bool) (string, error) {
	status := saml.Status{StatusCode: saml.StatusCode{Value: saml.StatusSuccess}}
	if !ended {
		status.StatusCode.Value = saml.StatusResponder
	}
	s := p.current.Load()
	service, ok := s.logoutService()
	if !ok {
		return "", ErrNoLogoutService
	}
	to, err := s.sendLogoutResponse(service, id, relayState, status)
	if err != nil {
		return "", fmt.Errorf("respond to logout request: %w", err)
	}
	return to, nil
}

// ReadLogoutAnswer checks the provider's answer to a request of LogoutURL, and returns the state of that request.
func (p *Provider) ReadLogoutAnswer(r *http.Request) (state string, err error) {
	s, err := p.connected()
	if err != nil {
		return "", err
	}
	if err := scanMessage(r, "LogoutResponse"); err != nil {
		return "", err
	}
	state = r.Form.Get("RelayState")
	if _, err := s.sp.ParseLogoutResponse(r, []string{logoutID(state)}); err != nil {
		return "", reasonOf(err)
	}
	return state, nil
}

// maxLogout is the maximum length of a logout message in bytes. Strangers can send any number of them, so each must be cheap to check.
const maxLogout = 16 << 10

// scanMessage scans the logout message in a request whose form was parsed: in the URL it is compressed, in a posted form it is not.
func scanMessage(r *http.Request, want string) error {
	name := "SAMLRequest"
	if want == "LogoutResponse" {
		name = "SAMLResponse"
	}
	if len(r.Form[name]) != 1 {
		return fmt.Errorf("expected one %s", name)
	}
	document, err := base64.StdEncoding.DecodeString(r.Form.Get(name))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if r.URL.Query().Has(name) {
		if document, err = inflate(document); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(document) > maxLogout {
		return fmt.Errorf("the document is larger than %d bytes", maxLogout)
	}
	_, err = scan(document, want)
	return err
}

// inflate decompresses a message. It stops when the message is longer than maxLogout.
func inflate(compressed []byte) ([]byte, error) {
	return io.ReadAll(io.LimitReader(flate.NewReader(strings.NewReader(string(compressed))), maxLogout+1))
}
