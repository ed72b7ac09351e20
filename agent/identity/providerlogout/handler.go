// SPDX-License-Identifier: Apache-2.0

// Package providerlogout terminates sessions when a provider reports that a user signed out. An OpenID provider
// notifies the agent either directly with a logout token (Back-Channel Logout 1.0) or through the user's browser
// (Front-Channel Logout 1.0). A SAML provider redirects the browser with a signed request (Single Logout).
//
// The package doesn't access the session table; a Revoker terminates the sessions.
package providerlogout

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Paths that providers call. The name of the provider follows.
const (
	pathBackChannel  = "/backchannel-logout/"
	pathFrontChannel = "/frontchannel-logout/"
	pathSAML         = "/saml-logout/"
)

// Paths returns the paths below which a Handler must be served.
func Paths() []string { return []string{pathBackChannel, pathFrontChannel, pathSAML} }

// Events that Config.Counts has.
const (
	EventLogout  = "provider-logout"
	EventRefused = "logout-refused"
)

const retryAfter = "10" // seconds, if the keys of a provider are not available

// unknownLimits limits the front-channel logouts of unknown sessions that are remembered. Anybody can send them, and every node stores them.
var unknownLimits = quota.Limits{Total: 1024, PerSource: 8}

// provider is an openid.Provider or a saml.Provider.
type provider interface {
	Name() string
	Issuer() string
}

// Revoker ends sessions by order of a provider.
type Revoker interface {
	// End ends every session that matches, on every node, and refuses sessions of sign-ins that began before. It returns how many sessions
	// ended on this node. Without an error, the order is durable.
	End(ctx context.Context, who session.Match, end session.End) (int, error)
	// EndFor is End, but sign-ins are refused only for the given time.
	EndFor(ctx context.Context, who session.Match, end session.End, remember time.Duration) (int, error)
	// Known reports whether a live session is part of a provider's session.
	Known(issuer, sid string) bool
	// EndSignOn ends the sessions that began with the same authentication as those that match, and returns how many.
	EndSignOn(ctx context.Context, who session.Match, end session.End) (int, error)
	// FindSessions returns the live and ended sessions that match.
	FindSessions(matches func(*session.Session) bool) []session.Session

	// NoteLogout notes a logout for some time, on all nodes and across restarts. A copy of it would otherwise end the
	// sessions that its user has begun since.
	NoteLogout(issuer, id string, keep time.Duration) error
	// LogoutUsed reports whether a node has noted the logout of an issuer with an ID.
	LogoutUsed(issuer, id string) bool
}

// Config of a Handler.
type Config struct {
	Providers *openid.Providers
	SAML      *saml.Providers
	Revoker   Revoker
	// DropSignIns drops the unfinished sign-ins that match, and returns their number.
	DropSignIns func(who session.Match) int
	Log         *slog.Logger
	Counts      *counter.Set
}

// Handler serves Paths. It is safe for concurrent use.
type Handler struct {
	cfg      Config
	mux      *http.ServeMux
	failures quota.FailureLimit
	replays  replayCache
	unknown  *quota.Slots[struct{}] // for unknownLimits
}

// New returns a Handler.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, mux: http.NewServeMux(), unknown: quota.NewSlots[struct{}](unknownLimits, nil)}
	h.mux.HandleFunc("POST "+pathBackChannel+"{provider}", h.backChannel)
	h.mux.HandleFunc("GET "+pathFrontChannel+"{provider}", h.frontChannel)
	h.mux.HandleFunc("GET "+pathSAML+"{provider}", h.samlMessage)
	h.mux.HandleFunc("POST "+pathSAML+"{provider}", h.samlMessage)
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-cache, no-store")
	h.mux.ServeHTTP(w, r)
}

func sourceOf(r *http.Request) netip.Addr {
	source, _ := netip.ParseAddrPort(r.RemoteAddr) // all invalid addresses count as one source
	return source.Addr()
}

// backChannel serves OpenID Connect Back-Channel Logout 1.0, section 2.5. It accepts valid tokens also from sources that have sent many
// invalid ones, because many clients can share an address.
func (h *Handler) backChannel(w http.ResponseWriter, r *http.Request) {
	p := h.cfg.Providers.ByName(r.PathValue("provider"))
	if p == nil {
		writeError(w, "unknown provider")
		return
	}
	token, err := readToken(w, r)
	if err == nil {
		err = h.acceptToken(r.Context(), p, token, sourceOf(r))
	}
	switch {
	case err == nil:
		w.WriteHeader(http.StatusOK)
	case !h.refuse(r, p, err):
		http.Error(w, "too many logout tokens from this address were refused", http.StatusTooManyRequests)
	case isUnavailable(err): // section 2.5 allows the provider to try again
		w.Header().Set("Retry-After", retryAfter)
		http.Error(w, "logout token: it can't be verified right now", http.StatusServiceUnavailable)
	default:
		writeError(w, "logout token: "+err.Error())
	}
}

func readToken(w http.ResponseWriter, r *http.Request) (string, error) {
	r.Body = http.MaxBytesReader(w, r.Body, jose.MaxToken+1024)
	if err := r.ParseForm(); err != nil || len(r.PostForm["logout_token"]) != 1 {
		return "", errors.New("expected exactly one in the form")
	}
	return r.PostForm.Get("logout_token"), nil
}

// writeError answers as section 2.8 says.
func writeError(w http.ResponseWriter, description string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusBadRequest)
	answer := map[string]string{"error": "invalid_request", "error_description": jose.Printable(description)}
	_ = json.NewEncoder(w).Encode(answer) // the client may be gone
}

// isUnavailable reports whether a logout token could not be checked.
func isUnavailable(err error) bool {
	return errors.Is(err, jose.ErrNoKeys) || errors.Is(err, openid.ErrNotReady)
}

// refuse counts and logs a refused logout. It returns false if the source has sent so many that it gets no reason.
func (h *Handler) refuse(r *http.Request, p provider, err error) (explain bool) {
	h.cfg.Counts.Inc(EventRefused)
	source := sourceOf(r)
	if !h.failures.Allow(source, time.Now()) {
		return false
	}
	if !isUnavailable(err) && !errors.Is(err, errNotEnded) && !errors.Is(err, errReplayed) { // these can happen to the provider itself
		h.failures.Add(source, time.Now())
	}
	h.cfg.Log.Warn("logout by a provider refused", "provider", p.Name(), "source", source, "error", err)
	return true
}

// frontChannel serves OpenID Connect Front-Channel Logout 1.0, section 3. A page of the provider makes the user's browser send the request, so
// anybody can send one. It must have the provider's session ID, which is a secret.
func (h *Handler) frontChannel(w http.ResponseWriter, r *http.Request) {
	p := h.cfg.Providers.ByName(r.PathValue("provider"))
	if p == nil || !p.Config().FrontChannelLogout {
		http.NotFound(w, r)
		return
	}
	source := sourceOf(r)
	if !h.failures.Allow(source, time.Now()) { // otherwise somebody could guess session IDs
		h.cfg.Counts.Inc(EventRefused)
		http.Error(w, "too many logouts from this address were refused", http.StatusTooManyRequests)
		return
	}
	sid, ok := sessionIn(r.URL.Query(), p.Issuer())
	if !ok {
		h.refuse(r, p, errors.New("the iss and sid parameters don't match a session"))
		http.Error(w, "expected sid, and either the provider's iss or no iss", http.StatusBadRequest)
		return
	}
	who, end := session.Match{Issuer: p.Issuer(), SID: sid}, h.cfg.Revoker.End
	if !h.cfg.Revoker.Known(who.Issuer, who.SID) {
		// The logout can arrive before the sign-in that it belongs to is complete.
		slot := h.unknown.AcquireFree(source, struct{}{})
		if slot == nil {
			h.refuse(r, p, errors.New("too many logouts for unknown sessions"))
			w.WriteHeader(http.StatusOK) // the sender must not learn which sessions exist
			return
		}
		time.AfterFunc(openid.SignInTimeout, slot.Release)
		end = func(ctx context.Context, who session.Match, end session.End) (int, error) {
			return h.cfg.Revoker.EndFor(ctx, who, end, openid.SignInTimeout)
		}
	}
	if _, err := h.end(r.Context(), end, p, who, "front-channel logout"); err != nil {
		http.Error(w, "try again", http.StatusServiceUnavailable)
		return
	}
	h.cfg.Counts.Inc(EventLogout)
	w.WriteHeader(http.StatusOK)
}

// sessionIn returns the provider's session that a front-channel logout names. Some providers send no iss. The path
// names the provider, and only its sessions end.
func sessionIn(q url.Values, issuer string) (sid string, ok bool) {
	if q.Has("iss") && !slices.Equal(q["iss"], []string{issuer}) || len(q["sid"]) != 1 {
		return "", false
	}
	sid = q.Get("sid") // as in ID tokens; texts that are not printable have other meanings in cutoffs
	return sid, sid != "" && len(sid) <= jose.MaxSubject && utf8.ValidString(sid) && jose.IsPrintable(sid)
}

var errNotEnded = errors.New("some sessions couldn't be terminated: try again")

// end ends sessions with a method of the Revoker, and drops sign-ins. It returns how many.
func (h *Handler) end(ctx context.Context, end func(context.Context, session.Match, session.End) (int, error), p provider, who session.Match, how string) (int, error) {
	n, err := end(context.WithoutCancel(ctx), who, session.End{Reason: session.ReasonProvider, By: p.Issuer(), Message: how, At: time.Now()})
	dropped := h.cfg.DropSignIns(who)
	h.cfg.Log.Info("signed out by the provider", "provider", p.Name(), "how", how, "subject", who.Subject, "with_sid", who.SID != "",
		"sessions", n, "sign_ins", dropped, "error", err)
	if err != nil {
		return 0, errors.Join(errNotEnded, err)
	}
	return n + dropped, nil
}
