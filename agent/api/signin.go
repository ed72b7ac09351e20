// SPDX-License-Identifier: Apache-2.0

package api

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Paths of the sign-in API on the agent's TLS port. The agent knows a client only by the key of its TLS certificate.
const (
	PathInfo          = "/v1/info"           // answers GET with AgentInfo; needs no certificate
	PathLogin         = "/v1/login"          // takes a POST with LoginRequest, and answers with LoginStarted
	PathLoginComplete = "/v1/login/complete" // takes a POST with LoginComplete, and answers with a Session
	PathLoginDevice   = "/v1/login/device"   // takes a POST with DeviceRequest, and answers with DeviceStarted
	// PathDevicePoll takes a POST with DevicePoll, and answers with a Session; until then with status 202 and
	// DevicePending.
	PathDevicePoll = "/v1/login/device/poll"
	PathLoginToken = "/v1/login/token" // takes a POST with LoginToken, and answers with a Session
	// PathSession answers GET with the own Session, also if it has ended. DELETE ends it, and answers with LoggedOut.
	// Add `provider=true` to sign out there too, or `replaced=true` if the client has a new session.
	PathSession  = "/v1/session"
	PathServices = "/v1/services" // answers GET with this node's services, each a Service
)

// Codes of errors of the sign-in API.
const (
	CodeNoCertificate   = "no-client-certificate" // 401: the request came without a client certificate
	CodeUnknownKey      = "unknown-key"           // 404: no session was ever known for this client key
	CodeSessionEnded    = "session-ended"         // 403: the session of this client key is over
	CodeLoginInvalid    = "login-invalid"         // 403: the sign-in is unknown, expired, used, or belongs to another client
	CodeChooseProvider  = "choose-provider"       // 400: several providers are configured, or none with this name
	CodeStepUp          = "step-up-required"      // 403: a service requires a stronger or newer sign-in
	CodeProviderFailed  = "provider-failed"       // 403: the provider refused, or its answer was refused
	CodeTokenRefused    = "token-refused"         // 403: a machine's token is not valid
	CodeTokenUsed       = "token-used"            // 403: the token was used with another key, or before its session was ended
	CodeChooseMachine   = "choose-machine"        // 400: several machines are configured for the token's issuer, or none
	CodeMethod          = "method-not-allowed"    // 405: the path exists, the method does not
	CodeUnsupportedType = "unsupported-type"      // 415: the body is not JSON
)

// AgentInfo describes an agent and its providers.
type AgentInfo struct {
	Name      string         `json:"name"`
	Version   string         `json:"version"`
	Providers []ProviderInfo `json:"providers"`
	// CA holds, in PEM, the CAs that issued the agent's certificate, up to the root. It is empty if the agent
	// does not know the root.
	CA string `json:"ca,omitempty"`
	// Cluster is the same for all agents that share their sessions. It is empty for an agent without a cluster.
	Cluster string `json:"cluster,omitempty"`
	// SignInAt has the members at which people can sign in, if this one has no provider.
	SignInAt []CatalogNode `json:"sign_in_at,omitempty"`
	// Endorsements are opaque. With them, the cluster's root vouches for the certificates of its authorities' gateways.
	Endorsements []string `json:"endorsements,omitempty"`
}

// ProviderInfo describes a configured OpenID provider.
type ProviderInfo struct {
	Name   string `json:"name"`
	Issuer string `json:"issuer"`
	Ready  bool   `json:"ready"`  // its discovery document has been read
	Device bool   `json:"device"` // users can sign in with a code (RFC 8628)
}

// LoginRequest starts a sign-in. The session gets the client key of the connection.
type LoginRequest struct {
	Provider string `json:"provider,omitempty"` // may be empty if only one is configured
	// Redirect is the URL to which the browser brings the one-time code: http://127.0.0.1:PORT/PATH or http://[::1]:PORT/PATH (RFC
	// 8252, section 7.3).
	Redirect string `json:"redirect"`
	// State has 8 to 128 characters. The browser also brings it to Redirect, where the client checks it.
	State string `json:"state"`
	// BindAddress asks the agent to admit the source address of this request to plain listeners, as long as the session lasts. The
	// configuration must allow that.
	BindAddress bool `json:"bind_address,omitempty"`
	// Service is a service that requires another sign-in than that of the present session. The agent requests such a sign-in from the
	// provider, and the new session replaces the present one.
	Service string `json:"service,omitempty"`
}

// LoginStarted has the page that the user must open.
type LoginStarted struct {
	URL       string  `json:"url"`
	Provider  string  `json:"provider"`
	ExpiresIn Seconds `json:"expires_in_seconds"`
}

// LoginComplete trades the one-time code for a session. It must come with the client key that started the sign-in.
type LoginComplete struct {
	Code string `json:"code"`
}

// LoginToken trades a machine's token for a session. The session gets the client key of the connection. The same key may present the
// same or a newer token again: the new session then replaces the old one, and connections go on.
type LoginToken struct {
	Token   string `json:"token"`             // a JWT in compact form
	Machine string `json:"machine,omitempty"` // the configured name; empty: chosen by the token's issuer
}

// Session describes a session to its user.
type Session struct {
	ID       session.ID       `json:"id"`
	Identity session.Identity `json:"identity"`
	Method   string           `json:"method"`
	Created  time.Time        `json:"created"`
	Deadline time.Time        `json:"deadline"` // the absolute end
	// Left is the time until the session ends if it is not used. It does not depend on the client's clock.
	Left Seconds `json:"left_seconds"`
	// DeadlineLeft is the time until the absolute end.
	DeadlineLeft Seconds      `json:"deadline_left_seconds"`
	IdleTimeout  Seconds      `json:"idle_timeout_seconds,omitzero"`
	State        string       `json:"state"`            // StateLive or StateEnded
	Ended        *session.End `json:"ended,omitempty"`  // nil if State is StateLive
	Notice       string       `json:"notice,omitempty"` // a message about a request that the agent could not fulfil
	// DailyEnd means that the session lasts until the time of day at which sessions end. A renewed session would end no later.
	DailyEnd bool `json:"daily_end,omitempty"`
	// ConfirmedLeft is the time until the session ends unless its provider confirms it again; zero: no such limit.
	ConfirmedLeft Seconds `json:"confirmed_left_seconds,omitzero"`
	// Unconfirmed means that this confirmation is overdue, for example after a reboot. Left then includes the limit.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Grants has those that the person holds. Only `GET /v1/session` lists them.
	Grants []Grant `json:"grants,omitempty"`
}

// LoggedOut is the answer to a sign-out.
type LoggedOut struct {
	Session Session `json:"session"`
	// Revoked means that the provider has revoked the tokens of the session (RFC 7009), or that there were none. Otherwise the agent
	// tries again. Irrevocable means that the provider cannot revoke them, and that the agent has wiped them.
	Revoked     bool `json:"revoked"`
	Irrevocable bool `json:"irrevocable,omitempty"`
	// Shared comes with Irrevocable if revoking the tokens might have ended another session of the user.
	Shared bool `json:"shared,omitempty"`
	// Unconfirmed means that something of the session may be left. Verdict says what, in words for its user.
	Unconfirmed bool     `json:"unconfirmed,omitempty"`
	Verdict     *Verdict `json:"verdict,omitempty"`
	// Provider is a page that signs the user's browser out at the provider, if the client requested that. It works once, and only for
	// some minutes. It is empty if the provider has no such page.
	Provider string `json:"provider,omitempty"`
}

// Service is a service that a session may use.
type Service struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol,omitempty"` // as in the configuration, or kubernetes
	Host     string `json:"host,omitempty"`     // of a web application
	// Address is the host:port that the service has for itself, for programs with the user's key. An empty host stands for the agent's
	// host. All services can also be reached at the agent's address, with Name as the TLS server name.
	Address string `json:"address,omitempty"`
	// Require says how users must be authenticated; nil: in any way. Missing says what the present session lacks. Until the user has
	// signed in with LoginRequest.Service, the agent refuses connections.
	Require *Require `json:"require,omitempty"`
	Missing string   `json:"missing,omitempty"`
	// Refusal says why this node has just refused a connection of the session to the service. A TLS alert cannot say
	// that. Later connections may have worked. Clients must expect other values than those listed.
	Refusal string `json:"refusal,omitempty"`
	// PauseTimeout is how long a connection outlives a pause of the network; zero: 30 minutes.
	PauseTimeout Seconds `json:"pause_timeout_seconds,omitzero"`
	// Accounts has the server's accounts that the session may use without a password. It is nil if the service has
	// none.
	//
	// It is a pointer, so that services can be compared. See AccountNames.
	Accounts *[]string `json:"accounts,omitempty"`
	// Connector is the name of the connector that reaches the upstream, or empty. Away means that no node has it now.
	Connector string `json:"connector,omitempty"`
	Away      bool   `json:"away,omitempty"`
	// KnownAs has the host:port pairs at which programs look for the service, or is nil.
	//
	// It is a pointer, so that services can be compared. See KnownAddresses.
	KnownAs *[]string `json:"known_as,omitempty"`
	// Closed means that policy allows the service only at other times, or with a grant. Opens is the next such time, or
	// zero if none is in sight. Only a catalog that was asked for closed services has them.
	Closed bool      `json:"closed,omitempty"`
	Opens  time.Time `json:"opens,omitzero"`
	// NeedsGrants has the grant that would open a closed service, or one for each account that the user could get.
	//
	// It is a pointer, so that services can be compared. See GrantNeeds.
	NeedsGrants *[]GrantNeed `json:"needs_grants,omitempty"`
	// UsualAccount is set if the user has one account without grants, and more with them.
	UsualAccount string `json:"usual_account,omitempty"`
	// Passthrough means that only the program's own TLS protects the way from the agent to the server.
	Passthrough bool `json:"passthrough,omitempty"`
	// CountsPerson means that input at the user's computer counts for the idle timeout, instead of the traffic, if the
	// client can tell.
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
	RefusalServiceFull = "service-full" // the service is at its limit of connections
	RefusalSessionFull = "session-full" // the session is at its limit of connections
)

// Require says how users of a service must be authenticated.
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
