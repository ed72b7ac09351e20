// SPDX-License-Identifier: Apache-2.0

package api

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Paths of the sign-in API on the main port. The agent identifies a client only by the key in its TLS certificate.
const (
	PathInfo          = "/v1/info"           // responds to GET with AgentInfo; requires no certificate
	PathLogin         = "/v1/login"          // accepts a POST of LoginRequest, and responds with LoginStarted
	PathLoginComplete = "/v1/login/complete" // accepts a POST of LoginComplete, and responds with a Session
	PathLoginDevice   = "/v1/login/device"   // accepts a POST of DeviceRequest, and responds with DeviceStarted
	// PathDevicePoll accepts a POST of DevicePoll, and responds with a Session. Until the user signs in, it responds
	// with status 202 and DevicePending.
	PathDevicePoll = "/v1/login/device/poll"
	PathLoginToken = "/v1/login/token" // accepts a POST of LoginToken, and responds with a Session
	// PathSession responds to GET with the caller's Session, even if it has ended. DELETE terminates the session and
	// responds with LoggedOut. Add `provider=true` to also sign out at the provider, or `replaced=true` if the client
	// has a new session.
	PathSession  = "/v1/session"
	PathServices = "/v1/services" // responds to GET with this node's services, as a list of Service
)

// Error codes of the sign-in API.
const (
	CodeNoCertificate   = "no-client-certificate" // 401: the request had no client certificate
	CodeUnknownKey      = "unknown-key"           // 404: there is no record of a session for this client key
	CodeSessionEnded    = "session-ended"         // 403: the session for this client key has ended
	CodeLoginInvalid    = "login-invalid"         // 403: the sign-in is unknown, expired, already used, or another client's
	CodeChooseProvider  = "choose-provider"       // 400: several providers are configured, or none has this name
	CodeStepUp          = "step-up-required"      // 403: a service requires a stronger or more recent sign-in
	CodeProviderFailed  = "provider-failed"       // 403: the provider refused the sign-in, or its response was rejected
	CodeTokenRefused    = "token-refused"         // 403: a machine's token is invalid
	CodeTokenUsed       = "token-used"            // 403: the token was used with another key, or before its session was terminated
	CodeChooseMachine   = "choose-machine"        // 400: the token's issuer matches several configured machines, or none
	CodeMethod          = "method-not-allowed"    // 405: the path doesn't support this method
	CodeUnsupportedType = "unsupported-type"      // 415: the body isn't JSON
)

// AgentInfo describes an agent and its providers.
type AgentInfo struct {
	Name      string         `json:"name"`
	Version   string         `json:"version"`
	Providers []ProviderInfo `json:"providers"`
	// CA is the PEM-encoded chain of CAs that issued the agent's certificate, up to the root. It is empty if the agent
	// doesn't have the root.
	CA string `json:"ca,omitempty"`
	// Cluster is the same for all agents that share their sessions. It is empty for a standalone agent.
	Cluster string `json:"cluster,omitempty"`
	// SignInAt lists the nodes where users can sign in, if this node has no provider.
	SignInAt []CatalogNode `json:"sign_in_at,omitempty"`
	// Endorsements are opaque values with which the cluster's root vouches for the certificates on its authority nodes'
	// main ports.
	Endorsements []string `json:"endorsements,omitempty"`
}

// ProviderInfo describes a configured OpenID provider.
type ProviderInfo struct {
	Name   string `json:"name"`
	Issuer string `json:"issuer"`
	Ready  bool   `json:"ready"`  // the provider's discovery document has been loaded
	Device bool   `json:"device"` // users can sign in with a code (RFC 8628)
}

// LoginRequest starts a sign-in. The session is bound to the connection's client key.
type LoginRequest struct {
	Provider string `json:"provider,omitempty"` // may be empty if only one is configured
	// Redirect is the URL to which the browser delivers the one-time code: http://127.0.0.1:PORT/PATH or
	// http://[::1]:PORT/PATH (RFC 8252, section 7.3).
	Redirect string `json:"redirect"`
	// State must be 8 to 128 characters long. The browser also delivers it to Redirect, where the client checks it.
	State string `json:"state"`
	// BindAddress asks the agent to accept this request's source address on plain listeners for as long as the session
	// lasts. The configuration must allow this.
	BindAddress bool `json:"bind_address,omitempty"`
	// Service is a service whose sign-in requirements the current session doesn't meet. The agent requests a suitable
	// sign-in from the provider, and the new session replaces the current one.
	Service string `json:"service,omitempty"`
}

// LoginStarted contains the page that the user must open.
type LoginStarted struct {
	URL       string  `json:"url"`
	Provider  string  `json:"provider"`
	ExpiresIn Seconds `json:"expires_in_seconds"`
}

// LoginComplete exchanges the one-time code for a session. It must be sent with the client key that started the
// sign-in.
type LoginComplete struct {
	Code string `json:"code"`
}

// LoginToken exchanges a machine's token for a session, which is bound to the connection's client key. If the same key
// presents the same token again, or a newer one, the new session replaces the old one and connections stay open.
type LoginToken struct {
	Token   string `json:"token"`             // a JWT in compact form
	Machine string `json:"machine,omitempty"` // the configured name; if empty, it's chosen by the token's issuer
}

// Session describes a session to its user.
type Session struct {
	ID       session.ID       `json:"id"`
	Identity session.Identity `json:"identity"`
	Method   string           `json:"method"`
	Created  time.Time        `json:"created"`
	Deadline time.Time        `json:"deadline"` // the absolute expiration time
	// Left is the time until the session expires if it isn't used, independent of the client's clock.
	Left Seconds `json:"left_seconds"`
	// DeadlineLeft is the time until the deadline.
	DeadlineLeft Seconds      `json:"deadline_left_seconds"`
	IdleTimeout  Seconds      `json:"idle_timeout_seconds,omitzero"`
	State        string       `json:"state"`            // StateLive or StateEnded
	Ended        *session.End `json:"ended,omitempty"`  // nil if State is StateLive
	Notice       string       `json:"notice,omitempty"` // a message about a request that the agent couldn't fulfill
	// DailyEnd means that the session lasts until the time of day when all sessions expire, so renewing it wouldn't
	// extend it.
	DailyEnd bool `json:"daily_end,omitempty"`
	// ConfirmedLeft is the time until the session expires unless its provider confirms it again. It is zero if there is
	// no such limit.
	ConfirmedLeft Seconds `json:"confirmed_left_seconds,omitzero"`
	// Unconfirmed means that the provider's confirmation is overdue, for example after a reboot. In that case, Left
	// takes the limit into account.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Grants has the user's current grants. Only `GET /v1/session` lists them.
	Grants []Grant `json:"grants,omitempty"`
}

// LoggedOut is the response to a sign-out.
type LoggedOut struct {
	Session Session `json:"session"`
	// Revoked means that the provider revoked the session's tokens (RFC 7009) or there were none; otherwise, the agent
	// retries. Irrevocable means that the provider can't revoke them, so the agent erased them.
	Revoked     bool `json:"revoked"`
	Irrevocable bool `json:"irrevocable,omitempty"`
	// Shared accompanies Irrevocable if revoking the tokens might have ended another of the user's sessions.
	Shared bool `json:"shared,omitempty"`
	// Unconfirmed means that the session may not be fully terminated. Verdict explains what may be left, in wording
	// meant for the user.
	Unconfirmed bool     `json:"unconfirmed,omitempty"`
	Verdict     *Verdict `json:"verdict,omitempty"`
	// Provider is a URL that signs the user's browser out at the provider, if the client requested one. It works once
	// and expires after a few minutes. It is empty if the provider has no sign-out page.
	Provider string `json:"provider,omitempty"`
}

// Service is a service that a session can use.
type Service struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol,omitempty"` // as in the configuration, or kubernetes
	Host     string `json:"host,omitempty"`     // the hostname of a web application
	// Address is the service's own host:port, for programs that have the user's key. An empty host means the agent's
	// host. Every service is also reachable at the agent's address, with Name as the TLS server name.
	Address string `json:"address,omitempty"`
	// Require says how users must be authenticated, and is nil if there are no requirements. Missing says what the
	// current session lacks. The agent refuses connections until the user signs in with LoginRequest.Service.
	Require *Require `json:"require,omitempty"`
	Missing string   `json:"missing,omitempty"`
	// Refusal says why this node recently refused one of the session's connections to the service, which a TLS alert
	// can't convey. Later connections may have succeeded. Clients must be prepared for values that aren't listed here.
	Refusal string `json:"refusal,omitempty"`
	// PauseTimeout is how long a connection survives a network interruption. Zero means 30 minutes.
	PauseTimeout Seconds `json:"pause_timeout_seconds,omitzero"`
	// Accounts has the server accounts that the session can use without a password. It is nil if the service has no
	// accounts.
	//
	// It is a pointer, so that services can be compared. See AccountNames.
	Accounts *[]string `json:"accounts,omitempty"`
	// Connector is the name of the connector that reaches the upstream, if any. Away means that it isn't currently
	// connected to any node.
	Connector string `json:"connector,omitempty"`
	Away      bool   `json:"away,omitempty"`
	// KnownAs has the host:port pairs where programs expect to find the service. It may be nil.
	//
	// It is a pointer, so that services can be compared. See KnownAddresses.
	KnownAs *[]string `json:"known_as,omitempty"`
	// Closed means that policy only allows the service at other times or with a grant. Opens is the next time it's
	// allowed, or zero if none was found. A catalog only includes closed services on request.
	Closed bool      `json:"closed,omitempty"`
	Opens  time.Time `json:"opens,omitzero"`
	// NeedsGrants has the grant that would open a closed service, or one for each account that the user could get.
	//
	// It is a pointer, so that services can be compared. See GrantNeeds.
	NeedsGrants *[]GrantNeed `json:"needs_grants,omitempty"`
	// UsualAccount is set if the user has one account without grants, and additional accounts with them.
	UsualAccount string `json:"usual_account,omitempty"`
	// Passthrough means that traffic between the agent and the server is protected only by the program's own TLS.
	Passthrough bool `json:"passthrough,omitempty"`
	// CountsPerson means that the idle timeout is based on input on the user's computer rather than on traffic, if the
	// client can detect input.
	CountsPerson bool `json:"counts_person,omitempty"`
}

// KnownAddresses returns the entries of KnownAs. Clients must check them, and expect forms that they do not know.
func (s Service) KnownAddresses() []string {
	if s.KnownAs == nil {
		return nil
	}
	return *s.KnownAs
}

// Values of Service.Refusal.
const (
	RefusalUpstream    = "upstream-unreachable"
	RefusalAway        = "connector-away"
	RefusalServiceFull = "service-full" // the service reached its connection limit
	RefusalSessionFull = "session-full" // the session reached its connection limit
)

// Require specifies how a service's users must be authenticated.
//
// It is a session.Requirement in JSON.
type Require struct {
	ACR    []string `json:"acr,omitempty"` // one of these
	AMR    []string `json:"amr,omitempty"` // all of these
	MaxAge Seconds  `json:"max_age_seconds,omitzero"`
}

// RequireOf converts a requirement. It returns nil if r is empty.
func RequireOf(r session.Requirement) *Require {
	if r.Empty() {
		return nil
	}
	return &Require{ACR: r.ACR, AMR: r.AMR, MaxAge: Seconds(r.MaxAge)}
}

// Requirement is the inverse of RequireOf.
func (r *Require) Requirement() session.Requirement {
	if r == nil {
		return session.Requirement{}
	}
	return session.Requirement{ACR: r.ACR, AMR: r.AMR, MaxAge: r.MaxAge.Duration()}
}
