// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

const (
	// maxRedirects limits the addresses of one user at one agent.
	maxRedirects = 1024
	// maxReal limits the IP addresses of one name.
	maxReal = 8
	// maxName limits the address of an agent, and the name of a service.
	maxName = 321
	// maxPlanBytes is more than the largest valid plan has.
	maxPlanBytes = 1 << 20
)

// Redirect leads one entry of known_as to the port of its service on 127.0.0.1.
type Redirect struct {
	KnownAs string `json:"known_as"`
	Service string `json:"service"`
	Port    uint16 `json:"local_port,omitempty"`
	// Real has the IP addresses that are redirected. It is empty for a name that gets a line in the hosts file.
	Real []netip.Addr `json:"real_addresses,omitempty"`
}

// address is valid for a checked redirect.
func (r Redirect) address() servicename.KnownAs {
	address, _ := servicename.ParseKnownAs(r.KnownAs)
	return address
}

func (r Redirect) needsHostsLine() bool { return len(r.Real) == 0 }

// Plan replaces the redirects that a user has for an agent. The zero value removes those for all agents.
type Plan struct {
	Agent     string     `json:"agent"`
	Redirects []Redirect `json:"redirects"`
}

// ReadPlan decodes a plan in JSON. It does not check it.
func ReadPlan(r io.Reader) (Plan, error) {
	decoder := json.NewDecoder(io.LimitReader(r, maxPlanBytes))
	decoder.DisallowUnknownFields()

	var p Plan
	if err := decoder.Decode(&p); err != nil {
		return Plan{}, fmt.Errorf("read the plan: %w", err)
	}
	return p, nil
}

var (
	agentAddress = lazy.Regexp(`^[\pL\pN_.:%\[\]-]+$`)
	serviceName  = lazy.Regexp(`^[a-z0-9][a-z0-9_.-]*$`)
)

func (p Plan) check() error {
	removesAll := p.Agent == "" && len(p.Redirects) == 0
	if !removesAll && (len(p.Agent) > maxName || !agentAddress().MatchString(p.Agent)) {
		return fmt.Errorf("%.80q is not a valid agent address", p.Agent)
	}
	if len(p.Redirects) > maxRedirects {
		return fmt.Errorf("%s has more than %d addresses", p.Agent, maxRedirects)
	}

	seen := map[string]bool{}
	for _, r := range p.Redirects {
		if err := r.check(); err != nil {
			return fmt.Errorf("can't install %.80q: %w", r.KnownAs, err)
		}
		if seen[r.KnownAs] {
			return fmt.Errorf("%s is listed twice", r.KnownAs)
		}
		seen[r.KnownAs] = true
	}
	return nil
}

func (r Redirect) check() error {
	address, err := servicename.ParseKnownAs(r.KnownAs)
	if err != nil {
		return err
	}

	if err := checkService(r.Service); err != nil {
		return err
	}

	ip, isIP := address.IP()
	switch {
	case address.String() != r.KnownAs:
		return fmt.Errorf("it must be written as %s", address)
	case r.Port == 0:
		return fmt.Errorf("%s has no local port", r.Service)
	case isIP && !slices.Equal(r.Real, []netip.Addr{ip}):
		return fmt.Errorf("it must redirect only %s", ip)
	}
	return checkReal(r.Real)
}

func checkService(name string) error {
	if len(name) > maxName || !serviceName().MatchString(name) {
		return fmt.Errorf("%.80q is not a valid service name", name)
	}
	return nil
}

func checkReal(ips []netip.Addr) error {
	if len(ips) > maxReal {
		return fmt.Errorf("the name has more than %d addresses", maxReal)
	}
	for _, ip := range ips {
		if err := servicename.CheckIP(ip); err != nil {
			return err
		}
	}
	return nil
}
