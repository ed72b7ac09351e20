// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
)

// askUnchecked returns the info of whatever answers at an address, and the chain of that same connection. It shows no
// client key.
func askUnchecked(ctx context.Context, addr Address) (info api.AgentInfo, chain []*x509.Certificate, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+addr.String()+api.PathInfo, nil)
	if err != nil {
		return info, nil, fmt.Errorf("create request: %w", err)
	}

	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: addr.Host(), InsecureSkipVerify: true}
	transport := &http.Transport{DisableKeepAlives: true}
	transport.DialTLSContext = func(context.Context, string, string) (net.Conn, error) {
		return dialer.TLS(ctx, addr.String(), cfg, nil)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return info, nil, unreachable(addr, err)
	}
	defer resp.Body.Close()

	err = readAnswer(addr, resp, &info)
	return info, resp.TLS.PeerCertificates, err
}

// maxQuestions limits the requests of askAbout.
const maxQuestions = 10

// askAbout returns unchecked info about a chain, or the zero value. A balancer can choose a node that has not heard of
// it yet, so askAbout tries several times.
func askAbout(ctx context.Context, addr Address, chain []*x509.Certificate) api.AgentInfo {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()

	covers := func(e *endorsement.Endorsement) bool { return e.Covers(chain) }
	for range maxQuestions {
		info, shown, _ := askUnchecked(ctx, addr)
		if slices.EqualFunc(shown, chain, (*x509.Certificate).Equal) || newestEndorsement(info, covers) != nil {
			return info
		}
	}
	return api.AgentInfo{}
}
