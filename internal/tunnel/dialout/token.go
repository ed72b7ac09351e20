// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"
)

// TokenPrefix begins the text of each token.
const TokenPrefix = "curfew-connector-1."

// MaxTokenLife is as long as the members keep a withdrawal.
const MaxTokenLife = 180 * 24 * time.Hour

// Token lets connectors join. Nobody stores it: each authority can check its Secret. So it outlives the authority that
// has made it.
type Token struct {
	Addresses []string `json:"a"` // of members
	Root      string   `json:"r"` // the hash of the root certificate
	Grant     Grant    `json:"g"`
	Secret    []byte   `json:"s"` // authenticates Grant
}

// Grant is what a token allows.
type Grant struct {
	ID string `json:"i"`
	// Name is that of all its connectors, which stand in for each other. With a star it is a pattern, and each name that
	// matches belongs to one connector.
	Name       string     `json:"n"`
	Labels     Labels     `json:"l,omitempty"`
	MaxNames   int        `json:"m"` // that a member knows at a time
	Expires    int64      `json:"e"` // in seconds since 1970
	Generation Generation `json:"g,omitempty"`
	// Replace lets a connector take the name of one that is away. Only Token.Secret shows it, because connectors of
	// earlier releases would drop a new field from the token.
	Replace bool `json:"-"`
}

// IsPattern reports whether connectors choose their names.
func (g Grant) IsPattern() bool { return strings.Contains(g.Name, "*") }

// Check returns an error for an invalid name or label.
func (g Grant) Check() error {
	if CheckName(strings.ReplaceAll(g.Name, "*", "x")) != nil {
		return CheckName(g.Name)
	}
	return g.Labels.Check()
}

// Allows returns an error unless a connector may take a name.
func (g Grant) Allows(name string) error {
	if matches, _ := path.Match(g.Name, name); !matches { // false after an error
		return fmt.Errorf("the token is for the name %s, not %.80q", g.Name, name)
	}
	return CheckName(name)
}

// Text returns the token for people.
func (t Token) Text() string {
	body, _ := json.Marshal(t) // strings and numbers: never fails
	return TokenPrefix + base64.RawURLEncoding.EncodeToString(body)
}

// ParseToken decodes the result of Text, also if that was wrapped. Only an Authority can tell whether the token is valid.
func ParseToken(text string) (t Token, err error) {
	encoded, ok := strings.CutPrefix(strings.Join(strings.Fields(text), ""), TokenPrefix)
	if strings.HasPrefix(encoded, "curfew-join-") {
		return t, errors.New("this token is for a node, not a connector")
	}
	body, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || json.Unmarshal(body, &t) != nil || t.Root == "" || len(t.Addresses) == 0 {
		return Token{}, errors.New("the connector token is invalid or incomplete")
	}
	return t, nil
}
