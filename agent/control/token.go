// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
)

// TokenConfig says how a program reaches a cluster.
type TokenConfig struct {
	// Nodes are the addresses of one or more nodes, as host:port, in order of preference.
	Nodes []string
	// Token is the program's bearer token. Leave it empty if Transport adds one, as an oauth2.Transport does.
	Token string
	// Transport defaults to http.DefaultTransport. Set it to trust a private CA.
	Transport http.RoundTripper
}

// NewTokenClient returns a client for a program with a bearer token. It connects when it is used.
//
// If a node is unreachable or not ready, requests that concern the whole cluster go to another one. The client chooses
// that node before it sends the request, so it never repeats a request that may have arrived. Requests about a single
// node, such as Status, Drain and Events, always go to the first one.
func NewTokenClient(config TokenConfig) (*Client, error) {
	token := strings.TrimSpace(config.Token)
	if token == "" && config.Transport == nil {
		return nil, errors.New("the bearer token is empty")
	}
	if len(config.Nodes) == 0 {
		return nil, errors.New("no node address was given")
	}

	var nodes []*Client
	for _, address := range config.Nodes {
		if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "/") {
			return nil, fmt.Errorf("node address %q: expected host:port, such as curfew.example.com:8443", address)
		}

		node := NewRemoteClient(address, config.Transport)
		node.token = token
		nodes = append(nodes, node)
	}

	first := nodes[0]
	first.failover = &failover{nodes: nodes}
	first.failover.current.Store(first)
	return first, nil
}
