// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

const (
	// joinEvery limits the records that the holder of a token can add to the audit trail, after its first joins.
	joinEvery = 10 * time.Second
	// maxAsking limits the requests that strangers can put on the links between nodes, which also carry kills.
	maxAsking = 4
)

var errBusy = errors.New("too many connectors are joining right now")

// signRequest goes from the member that a connector has reached to an authority.
type signRequest struct {
	Join        *dialout.Join  `json:"join,omitempty"`
	Source      netip.AddrPort `json:"source,omitzero"`
	Certificate []byte         `json:"certificate,omitempty"` // to renew, in place of Join
}

type signAnswer struct {
	Certificate []byte `json:"certificate,omitempty"`
	Refusal     string `json:"refusal,omitempty"`
	Later       bool   `json:"later,omitempty"` // see laterError
}

// askAuthority puts a new certificate into w.
func (h *Hub) askAuthority(ctx context.Context, r signRequest, w *dialout.Welcome) error {
	select {
	case h.asking <- struct{}{}:
		defer func() { <-h.asking }()
	case <-time.After(time.Second):
		return errBusy
	}
	body, _ := json.Marshal(r) // strings and bytes: never fails
	body, err := h.cfg.Cluster.SignConnector(ctx, body)
	if err != nil {
		return err
	}
	var a signAnswer
	if err := json.Unmarshal(body, &a); err != nil {
		return err
	}
	w.Certificate = a.Certificate
	if a.Refusal != "" {
		w.Final = !a.Later
		return errors.New(a.Refusal)
	}
	return nil
}

// Sign implements cluster.Connectors. After an error, another authority may still sign.
func (h *Hub) Sign(request []byte) ([]byte, error) {
	var r signRequest
	authority, err := dialout.AuthorityOf(h.cfg.Identity)
	if err := errors.Join(err, json.Unmarshal(request, &r)); err != nil {
		return nil, err
	}
	var a signAnswer
	if r.Join != nil {
		a.Certificate, err = h.join(authority, r.Join, r.Source)
	} else {
		a.Certificate, err = h.renew(authority, r.Certificate)
	}
	if errors.Is(err, errBusy) {
		return nil, err
	} else if err != nil {
		a.Refusal = err.Error()
		_, a.Later = errors.AsType[laterError](err)
	}
	return json.Marshal(a)
}

func (h *Hub) join(authority *dialout.Authority, j *dialout.Join, source netip.AddrPort) ([]byte, error) {
	grant, err := authority.Redeem(j.Token, h.cfg.Clock.Wall())
	if err != nil {
		return nil, err
	}
	if err := grant.Allows(j.Name); err != nil {
		return nil, err
	}
	generation, joins := h.generationOf(j.Name), h.joinsOf(grant)
	switch _, withdrawn := h.cfg.Identity.Removal(grant.ID); {
	case withdrawn, h.generationOf(dialout.AllOf(grant.ID)) > 0:
		return nil, errors.New("the token was withdrawn")
	case !grant.IsPattern() && grant.Generation < generation:
		return nil, fmt.Errorf("the token is older than the removal of %s", j.Name)
	case joins.Tokens() < 1:
		return nil, errBusy
	}
	claims := grant.ClaimsFor(j.Name, j.Key, generation)
	certificate, err := authority.Issue(claims, j.Key, h.cfg.Clock.Wall())
	if err != nil {
		return nil, err
	}
	if grant.Replace {
		if err := h.makeRoom(claims, joins); err != nil {
			return nil, err
		}
	}
	if err := h.enter(claims); err != nil { // this reserves the name
		return nil, err
	}
	joins.Reserve() // only now, so that a refused host does not hold up the others
	h.agent.Record(api.Caller{}, fmt.Sprintf("connector %s joined from %v with token %s", j.Name, source, grant.ID))
	return certificate, nil
}

// joinsOf returns the limit of a token. It forgets the limits of tokens that were not used lately.
func (h *Hub) joinsOf(g dialout.Grant) *rate.Limiter {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.joins[g.ID] == nil {
		maps.DeleteFunc(h.joins, func(_ string, l *rate.Limiter) bool { return l.Tokens() >= float64(l.Burst()) })
		h.joins[g.ID] = rate.NewLimiter(rate.Every(joinEvery), max(g.MaxNames, defaultNames))
	}
	return h.joins[g.ID]
}

func (h *Hub) renew(authority *dialout.Authority, der []byte) ([]byte, error) {
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	claims, err := dialout.Verify(leaf, h.cfg.Identity.Root(), h.cfg.Clock.Wall())
	if err != nil {
		return nil, err
	}
	if h.removalsOf(claims) != nil {
		return nil, errRemoved
	}
	return authority.Issue(claims, leaf.RawSubjectPublicKeyInfo, h.cfg.Clock.Wall())
}
