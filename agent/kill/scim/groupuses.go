// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"context"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// This file decides whether joining or leaving a group can change a user's access.

// GroupUses says what the nodes do with groups. Package catalog implements it.
type GroupUses interface {
	// Groups returns the groups on which policy depends, or true for all groups.
	Groups() (names []string, all bool)
	// ExcludingGroups returns those of Groups whose members policy may refuse.
	ExcludingGroups() []string
	// PassedGroups returns the groups that applications learn of. A last * stands for any rest.
	PassedGroups() []string
}

// anyGroup is the GroupUses of a policy that can depend on any group.
type anyGroup struct{}

func (anyGroup) Groups() ([]string, bool)  { return nil, true }
func (anyGroup) ExcludingGroups() []string { return nil }
func (anyGroup) PassedGroups() []string    { return nil }

// groupNames are the names that a group can have in tokens.
type groupNames struct {
	Names []string `json:"names"`
	// Unidentified means that the client has sent no externalId. Tokens can name the group by an unknown UUID.
	Unidentified bool `json:"unidentified,omitempty"`
}

func namesOf(g *directory.Record) groupNames {
	n := groupNames{Unidentified: g.ExternalID == ""}
	for _, f := range namesEver(g) {
		n.Names = append(n.Names, f.Value)
	}
	return n
}

// include reports whether a group in a token or a policy is this one. It can be a path, or have a domain before it.
func (n groupNames) include(group string) bool {
	last := plainName(group)
	return slices.ContainsFunc(n.Names, func(name string) bool {
		return name != "" && (session.SameName(name, group) || session.SameName(name, last))
	})
}

// plainName returns the name of a group without its path or domain.
func plainName(group string) string {
	if first, _, ok := strings.Cut(group, ","); ok && strings.HasPrefix(strings.ToLower(first), "cn=") {
		return first[len("cn="):]
	}
	return group[strings.LastIndexAny(group, `/\`)+1:]
}

var uuid = lazy.Regexp(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// mayBeAmong reports whether this group can be one of the groups in a policy or in locks.
func (n groupNames) mayBeAmong(groups []string) bool {
	return slices.ContainsFunc(groups, func(g string) bool {
		return n.include(g) || (n.Unidentified && uuid().MatchString(g))
	})
}

// excludesHere reports whether joining a group can take access away, as far as this node knows.
func (s *Service) excludesHere(n groupNames) bool {
	uses := s.cfg.GroupUses()
	if _, all := uses.Groups(); all {
		return true
	}

	excluding := uses.ExcludingGroups()
	for _, l := range s.cfg.Table.Locks() {
		if l.Group != "" {
			excluding = append(excluding, l.Group)
		}
	}
	return n.mayBeAmong(excluding)
}

// excludes is excludesHere for all nodes, because another one may have a newer lock or policy. It is true if a node
// cannot say.
func (s *Service) excludes(ctx context.Context, n groupNames) bool {
	if s.excludesHere(n) {
		return true
	}
	answers, err := directory.AskReachable[answer](ctx, s.cfg.Directory.Fanout, question{Matters: &n})
	return err != nil || slices.ContainsFunc(answers, func(a answer) bool { return a.Matters })
}

// admits reports whether joining a group can give more access.
func (s *Service) admits(n groupNames) bool {
	used, _ := s.cfg.GroupUses().Groups()
	return n.mayBeAmong(used)
}

// usedGroups returns a function that reports whether policy or an application can depend on a group of a session.
func (s *Service) usedGroups() func(group string) bool {
	uses := s.cfg.GroupUses()
	inPolicy, all := uses.Groups()
	passed := uses.PassedGroups()

	return func(group string) bool {
		isPassed := slices.ContainsFunc(passed, func(pattern string) bool {
			prefix, isOpen := strings.CutSuffix(pattern, "*")
			return group == pattern || (isOpen && strings.HasPrefix(group, prefix))
		})
		return all || isPassed || slices.Contains(inPolicy, group)
	}
}

// mayLoseAccess reports whether leaving a group can take access away from a session.
func (p *Provisioner) mayLoseAccess(user *session.Identity, left groupNames, isUsed func(string) bool) bool {
	if slices.ContainsFunc(user.Groups, left.include) {
		return slices.ContainsFunc(user.Groups, func(g string) bool { return left.include(g) && isUsed(g) })
	}

	// The provider may call the group something else than the directory does, such as by an ID. Any group of the
	// session that the directory doesn't know could then be the one.
	return slices.ContainsFunc(user.Groups, func(g string) bool { return isUsed(g) && !p.knowsGroup(g) })
}

// knowsGroup reports whether a group of a session is one that the client has sent.
func (p *Provisioner) knowsGroup(group string) bool {
	return len(p.records.Find(p.Name, directory.Group, directory.Name, plainName(group))) > 0 ||
		len(p.records.Find(p.Name, directory.Group, directory.ExternalID, group)) > 0
}
