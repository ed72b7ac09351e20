// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

const (
	contentType    = "application/scim+json"
	maxBody        = 16 << 20 // enough for a group with all users of a full directory
	bodyTimeout    = 20 * time.Second
	requestTimeout = 30 * time.Second
	retryAfter     = "10" // seconds
)

// Outcomes of requests, for the log and for ProvisionerConfig.Counts.
const (
	Ended        = "scim-ended"
	Reactivated  = "scim-reactivated"
	Reconsidered = "scim-reconsidered"
	Ignored      = "scim-ignored"
	Refused      = "scim-refused"
	Failed       = "scim-failed"
)

// Sessions checks sessions again on all nodes. It returns their number on this node.
type Sessions interface {
	Reconsider(context.Context, session.Recheck) (int, error)
}

// ProvisionerConfig describes a client.
type ProvisionerConfig struct {
	Name   string // without a dot
	Issuer string // of its users
	// UserName and ExternalID say what these attributes are in a session: "email", "subject", or else nothing.
	UserName, ExternalID string

	Sessions Sessions
	Orders   kill.Doer
	Counts   *counter.Set
	Log      *slog.Logger
}

// Provisioner serves the requests of one client. It does not authenticate them.
type Provisioner struct {
	ProvisionerConfig
	*Service
	mux *http.ServeMux
}

// handler serves a request. It returns the status and the JSON of the answer, which is nil if there is none.
type handler func(*http.Request) (status int, answer any, err error)

// Provisioner returns the handler for all paths of a client: RFC 7644, section 3.2.
func (s *Service) Provisioner(c ProvisionerConfig) *Provisioner {
	p := &Provisioner{c, s, http.NewServeMux()}
	const base = api.PathSCIM + "{name}/"
	for pattern, serve := range map[string]handler{
		"GET " + base + "ServiceProviderConfig": p.serviceProvider,
		"GET " + base + "ResourceTypes":         p.resourceTypes,
		"GET " + base + "ResourceTypes/{id}":    p.resourceType,
		"GET " + base + "Schemas":               p.schemas,
		"GET " + base + "Schemas/{id}":          p.schema,
		"GET " + base + "Users":                 p.find(directory.User),
		"POST " + base + "Users":                p.createUser,
		"GET " + base + "Users/{id}":            p.get(directory.User),
		"PUT " + base + "Users/{id}":            p.changeUser(parseUser),
		"PATCH " + base + "Users/{id}":          p.changeUser(parseUserPatch),
		"DELETE " + base + "Users/{id}":         p.deleteUser,
		"GET " + base + "Groups":                p.find(directory.Group),
		"POST " + base + "Groups":               p.createGroup,
		"GET " + base + "Groups/{id}":           p.get(directory.Group),
		"PUT " + base + "Groups/{id}":           p.changeGroup(parseGroup),
		"PATCH " + base + "Groups/{id}":         p.changeGroup(parseGroupPatch),
		"DELETE " + base + "Groups/{id}":        p.deleteGroup,
		base:                                    func(*http.Request) (int, any, error) { return 0, nil, errNoResource },
	} {
		p.mux.HandleFunc(pattern, p.serve(serve))
	}
	return p
}

// ServeHTTP implements http.Handler. A change is carried out also if the client hangs up.
func (p *Provisioner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Body != http.NoBody {
		// A large group needs more time than the server gives strangers. Without deadlines, there is none to extend.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTimeout)
	defer cancel()
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	p.mux.ServeHTTP(w, r.WithContext(ctx))
}

func (p *Provisioner) serve(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch status, answer, err := h(r); {
		case err != nil:
			p.fail(w, r, err)
		case answer == nil:
			w.WriteHeader(status)
		default:
			if created, ok := answer.(*resource); ok && status == http.StatusCreated {
				w.Header().Set("Location", created.Meta.Location)
			}
			writeJSON(w, status, answer)
		}
	}
}

// requestError is an answer that is not a success: RFC 7644, section 3.12.
type requestError struct {
	status int
	kind   string // scimType, or empty
	detail string
}

func (e *requestError) Error() string { return e.detail }

func badRequest(kind, format string, args ...any) error {
	return &requestError{http.StatusBadRequest, kind, fmt.Sprintf(format, args...)}
}

var (
	errNoResource = &requestError{http.StatusNotFound, "", "no such resource"}
	errTaken      = &requestError{http.StatusConflict, "uniqueness",
		"a resource with this name already exists; look it up instead"}
)

// fail answers with an error. It logs and counts the error, unless a resource was not found.
func (p *Provisioner) fail(w http.ResponseWriter, r *http.Request, err error) {
	e, refused := errors.AsType[*requestError](err)
	switch {
	case !refused:
		p.Counts.Inc(Failed)
		p.Log.Error("provisioning", "outcome", Failed, "method", r.Method, "error", err)
		e = &requestError{http.StatusServiceUnavailable, "", "the request wasn't carried out on all nodes; try again"}
		if notOver, ok := errors.AsType[notOverError](err); ok {
			e.detail = notOver.Error() + "; try again"
		}
		if errors.Is(err, directory.ErrFull) {
			e = &requestError{http.StatusInsufficientStorage, "", directory.ErrFull.Error()}
		}
	case e.status != http.StatusNotFound:
		from, _ := netip.ParseAddrPort(r.RemoteAddr) // only for the log
		p.Counts.Inc(Refused)
		p.Log.Warn("provisioning", "outcome", Refused, "method", r.Method, "source", from.Addr(),
			"reason", jose.Printable(e.detail))
	}
	e.write(w)
}

// done logs and counts a change that was carried out.
func (p *Provisioner) done(outcome, change string, r *directory.Record, sessions int) {
	p.Counts.Inc(outcome)
	p.Log.Info("provisioning", "outcome", outcome, "change", change, "issuer", p.Issuer, "subject", label(r),
		"sessions", sessions)
}

// WriteError answers with an error of SCIM.
func WriteError(w http.ResponseWriter, status int, detail string) {
	(&requestError{status: status, detail: detail}).write(w)
}

func (e *requestError) write(w http.ResponseWriter) {
	if e.status == http.StatusTooManyRequests || e.status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfter)
	}
	body := object{"schemas": []string{schemaError}, "status": fmt.Sprint(e.status), "detail": jose.Printable(e.detail)}
	if e.kind != "" {
		body["scimType"] = e.kind
	}
	writeJSON(w, e.status, body)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}
