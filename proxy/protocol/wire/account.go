// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/tls"
	"errors"
	"strings"
)

// Account is what the proxy logs in as. It has either a password or a certificate.
type Account struct {
	Name        string
	Holder      string // the person and the session, for the server's log; it needs no quotes
	Password    string
	Certificate *tls.Certificate
	// PresentPassword returns the password for a later login, because it can be renewed. It is nil with a certificate.
	PresentPassword func() string
	// AllowsMD5 is for cancel_as, which must log in as the site's people do. MD5 is the default of PgBouncer.
	AllowsMD5 bool
}

// ErrDistrust is wrapped by the errors of a Conn whose server has refused the certificate of an Account.
var ErrDistrust = errors.New("it doesn't accept certificates from the service CA")

// FixedAccount is what a client reads that tries to leave its account.
const FixedAccount = "this connection can't switch accounts. Connect again."

// AccountError is a refusal about an account, which the user reads as it is.
type AccountError struct {
	Message, Hint string
	BadMethod     bool // the server asked for a proof that the proxy does not give, so no password was sent
}

func (e *AccountError) Error() string { return e.Message }

// Refused says that the server does not let the proxy in.
func (a *Account) Refused(why string) error { return a.refusal(why, false) }

// RefusedMethod is Refused for a server that asks for the wrong kind of proof.
func (a *Account) RefusedMethod(proof string) error { return a.refusal("it asked for "+proof, true) }

func (a *Account) refusal(why string, badMethod bool) error {
	why = strings.TrimSuffix(why, ".") // Notice.String adds one
	return &AccountError{"the server refused Curfew's login as " + a.Name + ": " + why,
		"Contact your administrator.", badMethod}
}

// Trial is what a protocol needs to log in without a client, and to look for ways around the proxy.
type Trial struct {
	Account   *Account
	Dial      func() (Conn, error) // without TLS, and with a deadline
	ServerTLS bool
	// First says that this is the first account with a certificate. Its trial comes before those of the others.
	First bool
	// Reserved has the server's users that are accounts with a certificate. Each has its own trial.
	Reserved []string
	// Server is for trying a cancel.
	Server Server
}

// WayAround is the result of a Trial whose login works, but whose server also lets users in without the proxy.
type WayAround struct{ Finding, Remedy string }

func (w *WayAround) Error() string { return "the login works, but " + w.Finding }

// Advice is the result of a Trial whose login works, but whose server lacks a setting that helps to stop statements.
// It can also name a risk that the operator may have chosen, or something that the trial could not check.
type Advice string

func (a Advice) Error() string { return string(a) }
