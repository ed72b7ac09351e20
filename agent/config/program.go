// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// SecretIssuer is the issuer in the identity of a program with a token_file.
const SecretIssuer = "machine"

// IsBearer reports whether the entry's tokens open the administration API. Otherwise they sign in.
func (m *Machine) IsBearer() bool { return m.Bearer || m.TokenFile != "" }

// SecretSubject returns the subject in the identity of a program with a token_file.
func (m *Machine) SecretSubject() string { return SecretIssuer + "/" + m.Name }

// SignInMachines returns the entries whose tokens create sessions.
func (c *Config) SignInMachines() []Machine {
	return slices.DeleteFunc(slices.Clone(c.Machines), func(m Machine) bool { return m.IsBearer() })
}

// Program is an identity that can call the administration API with a bearer token.
type Program struct {
	Issuer, Subject string
	HasSecret       bool // its token never expires
}

// Programs returns the programs that the file names. It can't list those that only a pattern or a rule admits.
func (c *Config) Programs() (list []Program) {
	for _, m := range c.Machines {
		if m.TokenFile != "" {
			list = append(list, Program{Issuer: SecretIssuer, Subject: m.SecretSubject(), HasSecret: true})
		}
		for _, subject := range m.Subjects {
			if m.Bearer && !strings.Contains(subject, "*") {
				list = append(list, Program{Issuer: m.Issuer, Subject: subject})
			}
		}
	}
	return list
}

// checkSecretProgram refuses the keys that describe an issuer's tokens. They would suggest checks that never happen.
func (d *document) checkSecretProgram(key string, m *Machine) {
	for field := range reflect.TypeFor[Machine]().Fields() {
		name := field.Tag.Get("yaml")
		isAllowed := name == "name" || name == "token_file" || (name == "bearer" && m.Bearer)
		if !isAllowed && d.keys[key+"."+name] != nil {
			d.wrongKey(key+"."+name, "doesn't apply to a program with a token_file", "remove either this key or token_file")
		}
	}
}

// checkBearer makes sure that no token works both for a sign-in and as a bearer token. A sign-in binds its token to
// one key, which would be pointless if a thief could still use that token on the API.
func (d *document) checkBearer(key string, m *Machine, earlier []Machine) {
	if m.Issuer == SecretIssuer && m.Bearer {
		d.wrong(key+".issuer", "is reserved for programs with a token_file", "use the iss claim from the tokens")
	}
	if m.Bearer && m.OutliveToken {
		d.wrongKey(key+".outlive_token", "doesn't apply to bearer tokens, which don't create a session", "remove this key")
	}

	for _, other := range earlier {
		if other.Bearer != m.Bearer && m.Audience != "" && other.Issuer == m.Issuer && m.accepts(other.Audience) &&
			other.accepts(m.Audience) {
			d.wrong(key+".audience", fmt.Sprintf("machine %q accepts the same issuer and audience, "+
				"so a sign-in token would also work as a "+
				"bearer token", other.Name), "give bearer tokens their own audience")
		}
	}
}

func (m *Machine) accepts(audience string) bool {
	return audience == m.Audience || slices.Contains(m.TrustedAudiences, audience)
}

// checkSecretsDiffer refuses a secret that two programs share, because the audit log couldn't tell them apart.
func (d *document) checkSecretsDiffer(c *Config) {
	owners := map[string]string{}
	for i, m := range c.Machines {
		key := fmt.Sprintf("machines[%d].token_file", i)
		for secret := range bytes.FieldsSeq(d.readFile(key, m.TokenFile, true)) {
			if owner, isTaken := owners[string(secret)]; isTaken && owner != m.Name {
				d.wrong(key, fmt.Sprintf("machine %q has the same token", owner), "create another with: openssl rand -hex 32")
			}
			owners[string(secret)] = m.Name
		}
	}
}
