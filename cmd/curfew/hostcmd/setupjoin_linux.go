// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/shell"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

const (
	tokenName    = "join-token" // the file beside the configuration
	clusterPort  = "7946"
	gatewayPort  = "8443"
	maxJoinToken = 16 << 10 // bytes
)

// providerFlags are the flags of setup that a host which joins does not need.
var providerFlags = []string{"issuer", "client-id", "client-secret-file"}

// readToken checks the token of --join, and finds this host's address. Its name often resolves to loopback, or only
// on the host itself.
func (s *setup) readToken() error {
	if s.token == "" {
		return nil
	}
	if s.token == "-" {
		text, err := io.ReadAll(io.LimitReader(os.Stdin, maxJoinToken))
		if err != nil {
			return fmt.Errorf("--join: %w", err)
		}
		if text, err = textfile.DecodeKey(text); err != nil {
			return fmt.Errorf("--join: standard input %w", err)
		}
		s.token = string(text)
	}
	s.token = strings.TrimSpace(s.token)
	token, err := pki.ParseToken(s.token)
	if err != nil {
		return cli.Hint(fmt.Errorf("--join: %w", err), "create one on an authority node with: curfew cluster token")
	}
	route, err := net.Dial("udp", token.Addrs[0]) // it sends nothing
	if err != nil {
		return cli.Hint(fmt.Errorf("--join: find a route to the cluster: %w", err), "check this host's network")
	}
	defer route.Close()
	host := route.LocalAddr().(*net.UDPAddr).IP.String()
	s.advertise, s.url = net.JoinHostPort(host, clusterPort), cmp.Or(s.url, "https://"+net.JoinHostPort(host, gatewayPort))
	return nil
}

// anyAddress returns the address on which this host listens.
func (s *setup) anyAddress() string {
	if a, err := netip.ParseAddrPort(s.advertise); err == nil && (a.Addr().Is6() || strings.Contains(s.url, "[")) {
		return "::"
	}
	return "0.0.0.0"
}

func (s *setup) isLocal(f firstService) bool {
	return f.local == "true" || f.local == "" && s.token != "" && config.IsOnThisHost(f.upstream)
}

// joinResult is the JSON of setup --join.
type joinResult struct {
	Config   string   `json:"config"`
	Started  bool     `json:"started"`
	Services []string `json:"services"` // as users know them
}

// reportJoin prints the result of setup --join. The agent starts only if it has joined.
func (a *app) reportJoin(s *setup, started bool, startErr error) error {
	if startErr != nil {
		return cli.Hint(startErr, "see: journalctl -u curfew; check that UDP port %s is open and that no other "+
			"node has this host's name (or use --name); then run this again with --force and a new token", clusterPort)
	}
	host, _ := os.Hostname() // the check of the configuration has needed it
	r := joinResult{Config: s.path, Started: started}
	for _, f := range s.services() {
		if s.isLocal(f) {
			f.name = api.ServiceAt(f.name, cmp.Or(s.name, host))
		}
		r.Services = append(r.Services, f.name)
	}
	if a.JSON() {
		return a.PrintJSON(r)
	}
	fmt.Fprintf(a.Out, "wrote %s\n%s\n", s.path, s.penaltySteps())
	if started {
		fmt.Fprintln(a.Out, "This host joined the cluster.")
	} else {
		fmt.Fprintf(a.Out, "Start the agent before the token expires:\n  curfew agent --config %s\n\n", shell.Quote(s.path))
	}
	_, err := fmt.Fprintf(a.Out, "Users can access %s without signing in again.\nThey must be able to reach %s, "+
		"and other nodes must be able to reach %s over UDP.\n\nTo check whether users can bypass Curfew and reach a "+
		"server directly:\n  sudo curfew doctor\n",
		strings.Join(r.Services, ", "), s.url, s.advertise)
	return err
}
