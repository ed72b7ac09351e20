// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The ways in which a client authenticates (OpenID Connect Core 1.0, section 9).
const (
	AuthSecretBasic = "client_secret_basic"
	AuthSecretPost  = "client_secret_post"
	AuthPrivateKey  = "private_key_jwt"
	AuthNone        = "none"
)

// CheckClientAuth returns an error if a value of client_auth does not fit the client's credentials.
func CheckClientAuth(method string, hasSecret, hasKey bool) error {
	switch {
	case !slices.Contains([]string{"", AuthSecretBasic, AuthSecretPost, AuthPrivateKey, AuthNone}, method):
		return fmt.Errorf("%q is not a known method", method)
	case hasSecret && hasKey:
		return errors.New("a client has either client_secret_file or client_key_file")
	case (method == AuthSecretBasic || method == AuthSecretPost) && !hasSecret:
		return errors.New(method + " needs client_secret_file")
	case method == AuthPrivateKey && !hasKey:
		return errors.New(method + " needs client_key_file")
	case method == AuthNone && (hasSecret || hasKey):
		return errors.New("a client with the method none has no secret and no key")
	}
	return nil
}

// CheckParameter returns an error if the configuration must not set a parameter of authorization requests.
func CheckParameter(name, value string) error {
	switch name {
	case "scope":
		return errors.New("scopes have a setting of their own")
	case "", "client_id", "client_secret", "redirect_uri", "response_type", "response_mode", "state", "nonce",
		"code_challenge", "code_challenge_method", "request", "request_uri":
		return errors.New("the agent decides this part of a request itself")
	case "prompt":
		if slices.Contains(strings.Fields(value), "none") {
			return errors.New("with the value none, the provider could not ask anybody for a password")
		}
	}
	return nil
}
