// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Offer is what a member publishes about itself, in JSON. All members store it, so fields may only be added.
type Offer struct {
	Address     string          `json:"address"` // as in api.CatalogNode
	Direct      string          `json:"direct,omitempty"`
	Fingerprint api.Fingerprint `json:"fingerprint"`
	Draining    bool            `json:"draining,omitempty"`
	Providers   []Provider      `json:"providers,omitempty"`
	Machines    []string        `json:"machines,omitempty"`
	Services    []Service       `json:"services,omitempty"`
	// SettingsInEffect has a Hash for each section of the configuration that should be alike, or "" for the default.
	SettingsInEffect map[string]string `json:"settings_in_effect,omitempty"`
	// Settings is a copy of SettingsInEffect. Nodes of ecb2ddc3 only compare the sections that it lists.
	Settings map[string]string `json:"settings,omitempty"`
	// Groups and AnyGroup are the results of authz.Policy.Groups.
	Groups   []string `json:"groups,omitempty"`
	AnyGroup bool     `json:"any_group,omitempty"`
	// AdmittingGroups is the result of authz.Policy.AdmittingGroups.
	AdmittingGroups []string `json:"admitting_groups,omitempty"`
	// ForConnectors has the services that exist once for each of the Connectors with their labels.
	ForConnectors []Service   `json:"for_connectors,omitempty"`
	Connectors    []Connector `json:"connectors,omitempty"`
	// MarkKey is api.Catalog.MarkKey. Only signed-in users may see it.
	MarkKey string `json:"mark_key,omitempty"`

	// ForbidKeepActive applies at all members to the sessions that began at this one.
	ForbidKeepActive bool `json:"forbid_keep_active,omitempty"`

	// Anchor is the fingerprint of servercert.Source.Anchor. Only an authority has an Endorsement of it.
	Anchor      api.Fingerprint `json:"anchor,omitzero"`
	Endorsement string          `json:"endorsement,omitempty"`
	// TunnelsByHost means that the member knows package tunnelhello.
	TunnelsByHost bool    `json:"tunnels_by_host,omitempty"`
	Grants        []Grant `json:"grants,omitempty"`

	// MachineIssuers has each issuer of machines' tokens once, with the first of its names in Machines.
	MachineIssuers []Provider `json:"machine_issuers,omitempty"`

	// ServiceRemovedAt is when the member last lost an SSH or Kubernetes service, also by a rename.
	ServiceRemovedAt time.Time `json:"service_removed_at,omitzero"`

	Health api.Health     `json:"health,omitzero"`
	Drill  *api.LastDrill `json:"drill,omitempty"` // the last one that this member has led
}

// Provider is an identity provider of a member, with the settings of revalidate.
type Provider struct {
	Name   string      `json:"name"`
	Issuer string      `json:"issuer"`
	Every  api.Seconds `json:"every_seconds,omitzero"`
	Grace  api.Seconds `json:"grace_seconds,omitzero"`
}

// Service is a service of a member, under the name that its configuration has.
type Service struct {
	api.Service
	Local       bool             `json:"local,omitempty"`
	Listen      []netip.AddrPort `json:"listen,omitempty"`
	PlainListen []netip.AddrPort `json:"plain_listen,omitempty"`
	Upstream    string           `json:"upstream"`
	Allow       string           `json:"allow"`
	Rule        string           `json:"rule"` // the Hash of the settings that replicas should share
	// RuleInEffect replaces Rule if it's set. Only nodes of ecb2ddc3 send it.
	RuleInEffect string `json:"in_effect,omitempty"`

	ReplicaGroup string              `json:"replica_group,omitempty"`
	AccountRules []authz.AccountRule `json:"account_rules,omitempty"`
	Authority    string              `json:"authority,omitempty"`  // its fingerprint
	Connectors   map[string]string   `json:"connectors,omitempty"` // their labels
	Processes    bool                `json:"processes,omitempty"`  // the member ends what SSH logins have started
	// ProcessesOnConnectors is Processes for the connectors with Connector.Tracks.
	ProcessesOnConnectors bool `json:"processes_on_connectors,omitempty"`

	// For web applications, as in identity.Site.
	Ports          []uint16 `json:"ports,omitempty"`
	TrustedOrigins []string `json:"trusted_origins,omitempty"`

	PassGroups *[]string `json:"pass_groups,omitempty"` // as in the configuration: nil passes all groups
}

// Encode returns the offer in JSON. If that is longer than size, it leaves out the origins of all connectors,
// then the last connectors, and then the last services. It counts the connectors and services.
func (o Offer) Encode(size int) (data []byte, omitted int) {
	count := func() int { return len(o.Services) + len(o.Connectors) }
	all := count()
	o.Connectors = packConnectors(o.Connectors)
	for {
		data, _ = json.Marshal(o) // nothing in it can fail to encode
		switch {
		case len(data) <= size || count() == 0:
			return data, all - count()
		case slices.ContainsFunc(o.Connectors, func(c Connector) bool { return c.Origin != dialout.Origin{} }):
			for i := range o.Connectors {
				o.Connectors[i].Origin = dialout.Origin{}
			}
		case len(o.Connectors) > 0:
			o.Connectors = o.Connectors[:len(o.Connectors)*9/10]
		default:
			o.Services = o.Services[:len(o.Services)*9/10]
		}
	}
}

// Names from other members end up in links, and in the SSH configuration of users.
var (
	label    = lazy.Regexp(`^[a-z0-9][a-z0-9-]*$`)
	hostName = lazy.Regexp(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)
)

// decode returns the offer of another member without its invalid services, or nil if there is no valid offer.
func decode(data []byte) *Offer {
	var o Offer
	if json.Unmarshal(data, &o) != nil || !isAddress(o.Address) || o.Direct != "" && !isAddress(o.Direct) {
		return nil
	}
	o.Services = slices.DeleteFunc(o.Services, func(s Service) bool { return !s.valid() })
	o.ForConnectors = slices.DeleteFunc(o.ForConnectors[:min(len(o.ForConnectors), config.MaxConnectorServices)],
		func(s Service) bool {
			s.Host = config.ForConnector(s.Host, "x")
			return !s.valid()
		})
	o.Connectors = unpackConnectors(o.Connectors)
	o.Health = Brief(o.Health)
	return &o
}

func (s *Service) valid() bool {
	notHTTPS := func(origin string) bool { return !strings.HasPrefix(origin, "https://") }
	if s.Host != "" && (!hostName().MatchString(s.Host) || len(s.Ports) == 0) {
		return false
	}
	return label().MatchString(s.Name) && !slices.ContainsFunc(s.TrustedOrigins, notHTTPS)
}

func isAddress(hostPort string) bool {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil && (hostName().MatchString(host) || net.ParseIP(host) != nil)
}

// signsIn reports whether people or machines get their sessions at the member.
func (o *Offer) signsIn() bool { return len(o.Providers)+len(o.Machines) > 0 }

// ForbidsKeepActive returns Offer.ForbidKeepActive of the member with an ID, or false if that is unknown.
func (c *Catalog) ForbidsKeepActive(id string) bool {
	m := c.byID[id]
	return m != nil && m.Offer != nil && m.ForbidKeepActive
}
