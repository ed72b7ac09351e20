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
		return errors.New("a client can have client_secret_file or client_key_file, but not both")
	case (method == AuthSecretBasic || method == AuthSecretPost) && !hasSecret:
		return errors.New(method + " requires client_secret_file")
	case method == AuthPrivateKey && !hasKey:
		return errors.New(method + " requires client_key_file")
	case method == AuthNone && (hasSecret || hasKey):
		return errors.New("a client that uses the none method can't have a secret or a key")
	}
	return nil
}

// CheckParameter returns an error if the configuration must not set a parameter of authorization requests.
func CheckParameter(name, value string) error {
	switch name {
	case "scope":
		return errors.New("scopes have their own setting")
	case "", "client_id", "client_secret", "redirect_uri", "response_type", "response_mode", "state", "nonce",
		"code_challenge", "code_challenge_method", "request", "request_uri":
		return errors.New("the agent sets this parameter itself")
	case "prompt":
		if slices.Contains(strings.Fields(value), "none") {
			return errors.New("the value none would prevent the provider from prompting for a password")
		}
	}
	return nil
}
