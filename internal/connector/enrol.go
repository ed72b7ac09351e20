// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

const newTokenHint = "give it a new token from an authority node: curfew cluster token --connector NAME"

// joinPatience is how long a connector tries to join. A service manager then sees the failure, and starts it again.
const joinPatience = 20 * time.Second

var errRemoved = problem(errors.New("this connector was removed from its cluster"), newTokenHint)

func problem(err error, hint string) error {
	return &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: hint, Cause: err}
}

// enrol makes sure that the connector has a key of its own, with a certificate.
func (c *connector) enrol(token, name string) error {
	if why := c.home.whyCopy(); why != "" {
		return c.replaceCopiedKey(why, token, name)
	}

	if err := c.joinIfNeeded(token, name); err != nil {
		return err
	}
	c.noteHome(c.home.renewed())
	return nil
}

// joinIfNeeded joins with a token, unless the connector has a good certificate of that cluster. So the token may stay in its
// configuration. After a removal, it joins only with another token.
func (c *connector) joinIfNeeded(text, name string) error {
	s := c.identity.now.Load()
	valid := s.hasJoined()
	switch {
	case text == "" && valid:
		return nil
	case text == "":
		return problem(errors.New(c.identity.dir.Name()+
			" has no valid certificate, and no token was provided"), newTokenHint)
	}
	t, err := dialout.ParseToken(text)
	if err != nil {
		return problem(err, "use the complete output of: curfew cluster token --connector NAME")
	}
	if !valid || s.Cluster != t.Root {
		return c.join(s, t, name)
	}
	if err := c.identity.change(func(s *state) { s.Addresses = t.Addresses }); err != nil {
		return err
	}
	if s.claims.Token != t.Grant.ID && c.wasRemoved() {
		if err := c.identity.makeKey(); err != nil { // a thief may have the old one
			return err
		}
		return c.join(c.identity.now.Load(), t, name)
	}
	own := s.claims
	if cmp.Or(name, own.Name) != own.Name || t.Grant.Allows(own.Name) != nil || !maps.Equal(t.Grant.Labels, own.Labels) {
		c.log.Warn("the connector keeps its name and labels until it's removed and given a new token",
			"name", own.Name, "labels", own.Labels.String())
	}
	return nil
}

// wasRemoved asks a member. Without an answer, the connector learns it later, and exits.
func (c *connector) wasRemoved() bool {
	s := c.identity.now.Load()
	w, _, _ := c.ask(s, dialout.Hello{})
	return s.isRemovedBy(w.Removals)
}

// nameFor returns the name with which the connector joins. The configured one can be empty.
func nameFor(t dialout.Token, configured string) string {
	if configured == "" && t.Grant.IsPattern() {
		return hostLabel()
	}
	return cmp.Or(configured, t.Grant.Name)
}

// hostLabel returns the first label of the host's name, or "" after an error.
func hostLabel() string {
	host, _ := os.Hostname()
	label, _, _ := strings.Cut(strings.ToLower(host), ".")
	return label
}

// join gets a certificate for the key of own, and then makes both the connector's.
func (c *connector) join(own *state, t dialout.Token, name string) error {
	name = nameFor(t, name)
	if err := t.Grant.Allows(name); err != nil {
		return problem(err, "set a matching name with --name or in the connector's file")
	}
	key, err := x509.MarshalPKIXPublicKey(&own.key.PublicKey)
	if err != nil {
		return err
	}
	next := state{Key: own.Key, Cluster: t.Root, Addresses: t.Addresses, Distrusted: own.Distrusted}
	began := time.Now()
	for backoff := time.Duration(0); pause(c.ctx, backoff); backoff = longer(backoff) {
		w, root, err := c.ask(&next, dialout.Hello{Join: &dialout.Join{Token: t.Text(), Name: name, Key: key}})
		switch {
		case err == nil && w.Certificate != nil:
			next.Certificate, next.Root = w.Certificate, root.Raw
			c.log.Info("joined", "name", name, "labels", t.Grant.Labels.String())
			if err := c.identity.change(func(s *state) { *s = next }); err != nil {
				return err
			}
			c.noteHome(c.home.now)
			return nil
		case w.Final, w.Error != "" && time.Since(began) > joinPatience:
			return problem(fmt.Errorf("the cluster refused the connector: %w", err), "see docs/guides/connectors.md")
		case time.Since(began) > joinPatience:
			return problem(fmt.Errorf("join the cluster: %w", err),
				"check that this host can reach one of "+strings.Join(t.Addresses, ", ")+
					", and that an authority node is running")
		}
		c.warn("not joined yet", err, "addresses", t.Addresses)
		if w.Error != "" { // a member answers, and the name may be free in a moment
			backoff = min(backoff, time.Second)
		}
	}
	return c.ctx.Err()
}

// renewCheck is the longest time between two looks at the certificate.
const renewCheck = 10 * time.Minute

// renew keeps the certificate valid, until the connector stops.
func (c *connector) renew() {
	for wait := time.Duration(0); pause(c.ctx, wait); wait = renewCheck {
		s := c.identity.now.Load()
		if time.Now().After(s.leaf.NotAfter) {
			c.fail(problem(errors.New("this connector's certificate has expired"), newTokenHint))
			return
		}
		if time.Now().Before(dialout.RenewalTime(s.leaf)) {
			continue
		}
		w, _, err := c.ask(s, dialout.Hello{Renew: true})
		if err == nil && w.Certificate != nil {
			err = c.identity.change(func(s *state) { s.Certificate = w.Certificate })
		}
		if err != nil {
			c.warn("certificate not renewed yet", err, "expires", s.leaf.NotAfter)
		}
	}
}
