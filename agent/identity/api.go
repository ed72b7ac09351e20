// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// maxBody is the maximum length of a request: the longest ones have a token.
const maxBody = jose.MaxToken + 4<<10

// endpoint serves a request of the client with a key. It returns the status and the JSON of the answer.
type endpoint func(r *http.Request, key session.Key) (status int, answer any, err error)

func (h *Handler) addAPI() {
	for path, byMethod := range map[string]map[string]endpoint{
		api.PathLogin:         {"POST": h.login},
		api.PathLoginComplete: {"POST": h.complete},
		api.PathLoginDevice:   {"POST": h.device},
		api.PathDevicePoll:    {"POST": h.pollDevice},
		api.PathLoginToken:    {"POST": h.token},
		api.PathSession:       {"GET": h.session, "DELETE": h.logout},
		api.PathServices:      {"GET": h.services},
		api.PathCatalog:       {"GET": h.catalog},
		api.PathAccessEnds:    {"GET": h.accessEnds},

		api.PathSSHCertificate: {"POST": h.sshCertificate},
		api.PathKeepActive:     {"POST": h.keepActive},
		api.PathInput:          {"POST": h.input},
		api.PathRefusal:        {"POST": h.refusal},
		api.PathLostTunnels:    {"POST": h.lostTunnels},
		api.PathTunnelEnd:      {"POST": h.tunnelEnd},
	} {
		h.mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, byMethod) })
	}
	h.mux.HandleFunc("GET "+api.PathInfo, h.info)
	h.mux.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, &api.Error{Code: api.CodeNotFound, Message: "there is nothing at this path"})
	})
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { serveProtected(w, r, h.mux) }

// setHeaders keeps an answer out of caches, frames and the Referer header.
func setHeaders(w http.ResponseWriter) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("X-Frame-Options", "DENY")
}

// serveProtected refuses requests without TLS, and changes that another site asks for.
func serveProtected(w http.ResponseWriter, r *http.Request, next http.Handler) {
	setHeaders(w)
	if r.TLS == nil { // without TLS there are no client keys
		writeError(w, &api.Error{Code: api.CodeForbidden, Message: "this API is only served over TLS"})
		return
	}
	if err := crossOrigin.Check(r); err != nil {
		writeError(w, &api.Error{Code: api.CodeForbidden, Message: err.Error()})
		return
	}
	next.ServeHTTP(w, r)
}

var crossOrigin = func() *http.CrossOriginProtection {
	p := http.NewCrossOriginProtection()
	p.AddInsecureBypassPattern("POST " + pathCallback + "/{provider}") // see receive
	return p
}()

// serve calls the endpoint for the method of a request, and writes its answer.
func (h *Handler) serve(w http.ResponseWriter, r *http.Request, byMethod map[string]endpoint) {
	serve := byMethod[r.Method]
	if serve == nil {
		var allowed []string
		for method := range byMethod {
			allowed = append(allowed, method)
		}
		slices.Sort(allowed)
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		writeError(w, &api.Error{Code: api.CodeMethod, Message: "the method must be one of " + strings.Join(allowed, ", ")})
		return
	}
	keyOf := keyOfCertificate
	if servesBrowsers(r) {
		keyOf = h.KeyOf
	}
	key, ok := keyOf(r)
	if !ok {
		writeError(w, &api.Error{Code: api.CodeNoCertificate, Message: "this request requires a client certificate",
			Hint: "the curfew command sends one, so any load balancer or proxy in between must pass TCP through " +
				"instead of terminating TLS; other programs must present the certificate that curfew stores"})
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	status, answer, err := serve(r, key)
	if err != nil {
		writeError(w, h.publicError(r, err))
		return
	}
	writeJSON(w, status, answer)
}

// servesBrowsers reports whether a request is one that a browser may make with its session cookie.
func servesBrowsers(r *http.Request) bool {
	return r.URL.Path == api.PathSession || r.URL.Path == api.PathServices || r.URL.Path == api.PathCatalog
}

// publicError returns the error for the client. It logs internal errors, and hides them.
func (h *Handler) publicError(r *http.Request, err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	h.cfg.Log.Error("sign-in request failed", "request", r.Pattern, "error", err) // the URL can have a secret
	return errInternal
}

func (h *Handler) info(w http.ResponseWriter, _ *http.Request) {
	info := api.AgentInfo{Name: h.cfg.Name, Version: h.cfg.Version, CA: string(h.cfg.Cluster.Authorities()), Providers: []api.ProviderInfo{}}
	for _, p := range h.cfg.Providers() {
		_, device := devicesOf(p)
		info.Providers = append(info.Providers, api.ProviderInfo{Name: p.Name(), Issuer: p.Issuer(), Ready: p.Ready(), Device: device})
	}
	info.Endorsements = h.cfg.Cluster.Endorsements()
	info.Cluster = h.cfg.Cluster.ID()
	if len(info.Providers) == 0 {
		info.SignInAt = h.cfg.Cluster.Gateways()
	}
	writeJSON(w, http.StatusOK, info)
}

func (h *Handler) login(r *http.Request, key session.Key) (int, any, error) {
	var req api.LoginRequest
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}
	var required requirement
	user, services, err := h.servicesOf(r, key) // a first sign-in has no session
	if req.Service != "" {
		if err != nil {
			return 0, nil, err
		}
		if required, err = requirementOf(req.Service, services, user, h.logins.now()); err != nil {
			return 0, nil, err
		}
	}
	answer, err := h.logins.begin(key, sourceOf(r).Addr(), req, required.keeping(services, user))
	return http.StatusCreated, answer, err
}

func (h *Handler) complete(r *http.Request, key session.Key) (int, any, error) {
	var req api.LoginComplete
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}
	s, err := h.logins.complete(r.Context(), key, req.Code)
	return http.StatusCreated, h.describe(s), err
}

func (h *Handler) device(r *http.Request, key session.Key) (int, any, error) {
	var req api.DeviceRequest
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}
	answer, err := h.logins.beginDevice(r.Context(), key, sourceOf(r).Addr(), req)
	return http.StatusCreated, answer, err
}

func (h *Handler) pollDevice(r *http.Request, key session.Key) (int, any, error) {
	var req api.DevicePoll
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}
	s, pending, err := h.logins.pollDevice(r.Context(), key, req.Login)
	if pending != nil {
		return http.StatusAccepted, pending, err
	}
	return http.StatusCreated, h.describe(s), err
}

func (h *Handler) token(r *http.Request, key session.Key) (int, any, error) {
	var req api.LoginToken
	if err := readJSON(r, &req); err != nil {
		return 0, nil, err
	}
	s, err := h.cfg.Machines.SignIn(r.Context(), key, sourceOf(r).Addr(), req)
	return http.StatusCreated, h.describe(s), err
}

func (h *Handler) session(_ *http.Request, key session.Key) (int, any, error) {
	s, err := h.logins.sessionOf(key)
	s = h.cfg.Table.WithActivity(s)

	described := h.describe(s)
	if err == nil && s.Ended == nil {
		described.Grants = api.GrantsInForce(h.cfg.Table.GrantsOf(&s.Identity), h.cfg.Clock.Wall())
	}
	return http.StatusOK, described, err
}

func (h *Handler) logout(r *http.Request, key session.Key) (int, any, error) {
	q := r.URL.Query()
	replaced := q.Get("replaced") == "true"
	s, answer, err := h.logins.logout(r.Context(), key, q.Get("provider") == "true", replaced)
	answer.Session = h.describe(s)
	if verdict := answer.Judged(); !verdict.Over {
		return http.StatusServiceUnavailable, killreport.NewResponse(answer, verdict, killreport.SignOutDoubt), err
	}
	return http.StatusOK, answer, err
}

// sourceOf returns the client's address. All invalid addresses count as one source.
func sourceOf(r *http.Request) netip.AddrPort {
	source, _ := netip.ParseAddrPort(r.RemoteAddr)
	return source
}

func (h *Handler) describe(s session.Session) api.Session {
	d := api.Session{ID: s.ID, Identity: s.Identity, Method: s.Method, Created: s.Created, Deadline: s.Deadline,
		IdleTimeout: api.Seconds(s.IdleTimeout), State: api.StateLive, Ended: s.Ended}
	if s.Ended != nil {
		d.State = api.StateEnded
		return d
	}
	now := h.cfg.Clock.Boot()
	d.Left, d.DeadlineLeft = api.Seconds(max(0, s.EndsAt().Sub(now))), api.Seconds(max(0, s.UsableUntil().Sub(now)))
	d.Notice = h.cfg.Services.NoticeFor(s)
	d.DailyEnd = h.cfg.Services.ReachesDailyEnd(s)
	left, overdue := h.cfg.Cluster.Confirmation(&s)
	d.ConfirmedLeft = api.Seconds(left)
	if d.Unconfirmed = overdue && d.ConfirmedLeft < d.DeadlineLeft; d.Unconfirmed {
		d.Left = min(d.Left, d.ConfirmedLeft)
		d.Notice = strings.TrimPrefix(d.Notice+"; "+unconfirmedNotice(left), "; ")
	}
	return d
}

func unconfirmedNotice(left time.Duration) string {
	return "your provider hasn't confirmed this session recently, so it may expire in " + left.Round(time.Second).String() +
		"; run `curfew extend` to renew it"
}

// readJSON reads a body that must be one JSON object with no other fields than those of v.
func readJSON(r *http.Request, v any) error {
	if ct, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || ct != "application/json" {
		return &api.Error{Code: api.CodeUnsupportedType, Message: "the body must be application/json"}
	}
	return decodeBody(r.Body, v)
}

func decodeBody(body io.Reader, v any) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return &api.Error{Code: api.CodeBadRequest, Message: "read request body: " + err.Error()}
	}

	// The decoder would replace invalid Unicode, and take the last of two keys, so a name could select something else.
	if !jsontext.Value(text).IsValid() {
		return &api.Error{Code: api.CodeBadRequest, Message: "the body must be one JSON value in UTF-8, without repeated keys"}
	}

	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(v); err != nil {
		return &api.Error{Code: api.CodeBadRequest, Message: "invalid request body for this path: " + err.Error()}
	}
	return nil
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}

func writeError(w http.ResponseWriter, e *api.Error) { writeJSON(w, statusOf(e.Code), e) }

func statusOf(code string) int {
	switch code {
	case api.CodeBadRequest, api.CodeChooseProvider, api.CodeChooseMachine, api.CodeNoAccounts:
		return http.StatusBadRequest
	case api.CodeNoCertificate:
		return http.StatusUnauthorized
	case api.CodeForbidden, api.CodeLoginInvalid, api.CodeSessionEnded, api.CodeProviderFailed, api.CodeTokenRefused,
		api.CodeTokenUsed, api.CodeStepUp:
		return http.StatusForbidden
	case api.CodeNotFound, api.CodeUnknownKey:
		return http.StatusNotFound
	case api.CodeMethod:
		return http.StatusMethodNotAllowed
	case api.CodeUnsupportedType:
		return http.StatusUnsupportedMediaType
	case api.CodeTooMany:
		return http.StatusTooManyRequests
	case api.CodeUnavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
