// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/jose"
	"github.com/curfew-proxy/curfew/agent/session"
)

const (
	contentSCIM = "application/scim+json"
	maxScimBody = 256 << 10
)

// Provisioner describes a SCIM client (RFC 7644) that reports which users are deactivated. The agent stores no users: every user
// that the client looks for seems to exist, and only the end of an access has an effect. Package config checks the fields.
type Provisioner struct {
	Name   string   // in URLs: https://AGENT/scim/v2/NAME
	Tokens []string // bearer tokens
	Issuer string   // the claim iss in the ID tokens of its users
	// UserName and ExternalID say where ID tokens have these attributes of SCIM: IsEmail, IsSubject or Ignores.
	UserName, ExternalID string
}

// provisioner serves a Provisioner.
type provisioner struct {
	cfg    Provisioner
	tokens secrets
	log    *slog.Logger
	*Config
}

// scimError is an answer that is not a success: RFC 7644, section 3.12.
type scimError struct {
	status int
	kind   string // scimType, or empty
	detail string
}

func (e *scimError) Error() string { return e.detail }

func badRequest(kind, format string, args ...any) error {
	return &scimError{http.StatusBadRequest, kind, fmt.Sprintf(format, args...)}
}

var errNoResource = &scimError{http.StatusNotFound, "", "there is no such resource"}

// scimResource is a user or a group in JSON.
type scimResource map[string]any

func (r scimResource) location() string { return r["meta"].(map[string]string)["location"] }

// scimHandler serves a request. It returns the status and the JSON of the answer, which is nil if there is none.
type scimHandler func(*provisioner, *http.Request) (status int, answer any, err error)

// scim serves one path of SCIM to clients with the token.
func (s *Signals) scim(serve scimHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		p := s.provisioners[r.PathValue("name")]
		if p == nil {
			writeScimError(w, &scimError{http.StatusNotFound, "", "there is no provisioner of this name"})
			return
		}
		switch s.checkers.scim.admit(r, p.tokens.accept(bearer(r))) {
		case limited:
			s.cfg.Count(ScimLimited)
			writeScimError(w, &scimError{http.StatusTooManyRequests, "", "too many attempts from this address were refused"})
			return
		case denied:
			s.cfg.Count(ScimUnauthenticated)
			p.log.Warn("provisioning", "outcome", ScimUnauthenticated, "source", source(r))
			writeScimError(w, &scimError{http.StatusUnauthorized, "", "the bearer token is not that of this provisioner"})
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxScimBody)
		status, answer, err := serve(p, r)
		switch {
		case err != nil:
			p.fail(w, r, err)
		case answer == nil:
			w.WriteHeader(status)
		default:
			if resource, ok := answer.(scimResource); ok && status == http.StatusCreated {
				w.Header().Set("Location", resource.location())
			}
			writeJSON(w, contentSCIM, status, answer)
		}
	}
}

// fail answers with an error. It logs and counts the error, unless a resource was not found.
func (p *provisioner) fail(w http.ResponseWriter, r *http.Request, err error) {
	var e *scimError
	switch {
	case !errors.As(err, &e):
		p.Count(ScimFailed)
		p.log.Error("provisioning", "outcome", ScimFailed, "method", r.Method, "error", err)
		e = &scimError{http.StatusServiceUnavailable, "", "the change " + errNotDone.Error() + ": try again"}
	case e.status != http.StatusNotFound:
		p.Count(ScimRefused)
		p.log.Warn("provisioning", "outcome", ScimRefused, "method", r.Method, "source", source(r), "reason", jose.Printable(e.detail))
	}
	writeScimError(w, e)
}

func writeScimError(w http.ResponseWriter, e *scimError) {
	switch e.status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", retryAfter)
	}
	body := map[string]any{"schemas": []string{"urn:ietf:params:scim:api:messages:2.0:Error"}, "status": fmt.Sprint(e.status), "detail": jose.Printable(e.detail)}
	if e.kind != "" {
		body["scimType"] = e.kind
	}
	writeJSON(w, contentSCIM, e.status, body)
}

// apply ends or checks the sessions of users after a change, and logs and counts the outcome.
func (p *provisioner) apply(r *http.Request, o order, targets []session.Match, change string) error {
	log := p.log.With("method", r.Method, "change", change, "issuer", p.cfg.Issuer, "subject", describe(targets))
	if o == noEffect || len(targets) == 0 {
		p.Count(ScimIgnored)
		log.Info("provisioning", "outcome", ScimIgnored)
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actTimeout) // the client may hang up
	defer cancel()
	now, confirmed := p.Now(), p.Confirming()
	n, err := execute(ctx, p.Sessions, o, targets, session.End{Reason: session.ReasonProvider, By: "scim/" + p.cfg.Name, Message: change, At: now}, now)
	if err == nil && o != reconsider {
		err = confirmed(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", change, errNotDone, err)
	}
	outcome := ScimEnded
	if o == reconsider {
		outcome = ScimReconsidered
	}
	p.Count(outcome)
	log.Info("provisioning", "outcome", outcome, "sessions", n)
	return nil
}

func (s *Signals) addProvisioner(p Provisioner) {
	s.provisioners[p.Name] = &provisioner{cfg: p, tokens: secretsOf(p.Tokens), log: s.cfg.Log.With("provisioner", p.Name), Config: &s.cfg}
}

// routeScim serves all paths of SCIM: RFC 7644, section 3.2.
func (s *Signals) routeScim() {
	const base = api.PathSCIM + "{name}/"
	for pattern, serve := range map[string]scimHandler{
		"GET " + base + "ServiceProviderConfig": (*provisioner).serviceProvider,
		"GET " + base + "ResourceTypes":         (*provisioner).resourceTypes,
		"GET " + base + "ResourceTypes/{id}":    (*provisioner).resourceType,
		"GET " + base + "Schemas":               (*provisioner).schemas,
		"GET " + base + "Schemas/{id}":          (*provisioner).schema,
		"GET " + base + "Users":                 (*provisioner).findUsers,
		"POST " + base + "Users":                (*provisioner).createUser,
		"GET " + base + "Users/{id}":            (*provisioner).getUser,
		"PUT " + base + "Users/{id}":            (*provisioner).replaceUser,
		"PATCH " + base + "Users/{id}":          (*provisioner).patchUser,
		"DELETE " + base + "Users/{id}":         (*provisioner).deleteUser,
		"GET " + base + "Groups":                (*provisioner).findGroups,
		"POST " + base + "Groups":               (*provisioner).createGroup,
		"GET " + base + "Groups/{id}":           (*provisioner).getGroup,
		"PUT " + base + "Groups/{id}":           (*provisioner).replaceGroup,
		"PATCH " + base + "Groups/{id}":         (*provisioner).patchGroup,
		"DELETE " + base + "Groups/{id}":        (*provisioner).deleteGroup,
		base:                                    func(*provisioner, *http.Request) (int, any, error) { return 0, nil, errNoResource },
	} {
		s.mux.HandleFunc(pattern, s.scim(serve))
	}
}
