// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/sshinclude"
)

const (
	// sshLookupTimeout limits the look-ups of all new names of one update.
	sshLookupTimeout = 2 * time.Second
	// maxFormerServices limits the services that keep their names although the user no longer has them.
	maxFormerServices = 256
)

// lookUpHost is replaced by tests, which must ask no name server.
var lookUpHost = net.DefaultResolver.LookupHost

// sshUpdate plans an update of an installed file that the user has not asked for. The file wins against her own
// settings. So the update takes no name that leads elsewhere, and gives up none that leads to the agent.
type sshUpdate struct {
	agent  *client.Agent
	before []string // the names and patterns in the file
	own    *sshinclude.Own

	withheld map[string]bool // names and patterns
	notes    []string        // for the user
}

// plan returns the services for the new file, and fills in withheld and notes.
func (u *sshUpdate) plan(ctx context.Context, list []client.Access) []client.Access {
	ctx, cancel := context.WithTimeout(ctx, sshLookupTimeout)
	defer cancel()

	list = u.withFormer(sshServices(list))
	names := sshNames(list)
	u.withheld = map[string]bool{}
	for _, family := range sshFamilies(u.agent, names) {
		u.withheld[family] = !u.has(family) // nobody can look up all the names that it would take
		u.withheld[u.long(family)] = !u.has(u.long(family)) && u.namedAt(u.long(family)) != ""
	}

	for _, name := range names {
		long := u.long(name)
		switch {
		case slices.Contains(u.before, long): // an earlier update has decided, perhaps in another network
			u.withheld[name] = !u.has(name)
		case !u.has(long) && u.withhold(long, u.namedAt(long), "the "+name+" service has no ssh name"):
		case !u.has(name):
			u.withhold(name, u.useOf(ctx, name), "to reach the service, use: ssh "+long)
		}
	}
	return slices.DeleteFunc(list, func(s client.Access) bool { return u.withheld[u.long(s.Name)] })
}

func (u *sshUpdate) long(name string) string { return name + "." + u.agent.Address.Label() }

// has reports whether a name already leads to the agent.
func (u *sshUpdate) has(name string) bool {
	return slices.ContainsFunc(u.before, func(ours string) bool { return sshinclude.Covers(ours, name) })
}

// withhold leaves a name to the user if it has a use, and reports whether it has.
func (u *sshUpdate) withhold(name, use, advice string) bool {
	if use == "" {
		return false
	}

	u.withheld[name] = true
	u.notes = append(u.notes, "ssh "+name+" is unchanged ("+use+"); "+advice)
	return true
}

// namedAt returns where the user has exactly this name, or "". That is the test for a long name: settings for a whole
// domain, and a wildcard in the DNS, would otherwise leave a service without any name.
func (u *sshUpdate) namedAt(name string) string {
	if place := cmp.Or(u.own.Mention(name), u.own.KnownIn(name)); place != "" {
		return "see " + place
	}
	return ""
}

// useOf returns why a short name may lead to another host, or "".
func (u *sshUpdate) useOf(ctx context.Context, name string) string {
	if place := u.own.Route(name); place != "" {
		return "see " + place
	}
	if use := u.namedAt(name); use != "" {
		return use
	}

	_, err := lookUpHost(ctx, name)
	switch {
	case err == nil:
		return "a host already has that name"
	case ctx.Err() != nil:
		return "your DNS server didn't say whether a host has that name"
	}
	return ""
}

// withFormer adds the services of the file that the user has lost, perhaps only for tonight. Their names would lead to
// whatever else has them. A host that its pattern still covers needs no entry.
func (u *sshUpdate) withFormer(list []client.Access) []client.Access {
	names := sshNames(list)
	families := sshFamilies(u.agent, names)
	limit := len(list) + maxFormerServices

	for _, host := range u.before {
		name, isLong := strings.CutSuffix(host, u.long(""))
		isService := isLong && !strings.Contains(name, "*") && !slices.Contains(u.before, u.long(host))
		if !isService || slices.Contains(names, name) || len(list) >= limit {
			continue
		}

		family := sshFamily(name)
		if sshinclude.Covers(family, name) && slices.Contains(families, family) && u.has(family) {
			continue
		}
		list = append(list, client.Access{Name: name, Protocol: "ssh"})
		families = append(families, sshFamilies(u.agent, []string{name})...)
	}
	return list
}

// withInstalledNames makes the commands for a service use its long name, if the installed file has only that.
func withInstalledNames(agent *client.Agent, list []client.Access) []client.Access {
	installed := sshUpdate{agent: agent, before: installedSSHFile(agent.Address).hosts()}
	for i, s := range list {
		if long := installed.long(s.Name); !installed.has(s.Name) && installed.has(long) {
			list[i].SetSSHHost(long)
		}
	}
	return list
}
