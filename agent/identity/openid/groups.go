// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// GroupSources says where a provider has reported the groups of one sign-in. Many providers leave the claim out for a
// user without groups, so a missing claim means "none" only in a source that had it before.
type GroupSources struct {
	Token    bool `json:"token,omitempty"`
	UserInfo bool `json:"userinfo,omitempty"`
	// At most one source is ignored: it has only a part of the other's groups, or has missed a change.
	IgnoreToken    bool `json:"ignore_token,omitempty"`
	IgnoreUserInfo bool `json:"ignore_userinfo,omitempty"`
	// TokenOnly has the groups that only the ID token reports, if the two sources have different lists.
	TokenOnly []string `json:"token_only,omitempty"`
}

// needUserInfo reports whether the groups are unknown without userinfo. InToken says that the new ID token has them.
func (g *GroupSources) needUserInfo(inToken bool) bool {
	return g.UserInfo && !g.IgnoreUserInfo && (!inToken || g.IgnoreToken || len(g.TokenOnly) > 0)
}

// hidesGroups reports whether an error of userinfo hides the only list of groups, because that is too long.
func (g *GroupSources) hidesGroups(userInfoErr error, inToken bool) bool {
	return errors.Is(userInfoErr, groups.ErrTooMany) && !inToken && !g.Token
}

// compare notes how the lists of the two sources relate. First is the list in the ID token of the sign-in.
func (g *GroupSources) compare(token, userInfo, first []string) {
	only := slices.DeleteFunc(slices.Clone(token), func(name string) bool { return slices.Contains(userInfo, name) })
	switch {
	case g.IgnoreToken || g.IgnoreUserInfo:
	case sameGroups(token, userInfo):
		g.TokenOnly = nil
	case !g.UserInfo, len(g.TokenOnly) > 0: // they have never been equal
		g.TokenOnly, g.IgnoreToken = only, len(only) == 0
	default: // they were equal, so one is out of date; some providers repeat the claims of the sign-in
		g.IgnoreToken = sameGroups(token, first)
		g.IgnoreUserInfo = !g.IgnoreToken
	}
}

// mergeGroups returns the groups of a user who had others before, and updates g.
func (s *state) mergeGroups(before []string, r report, g *GroupSources) ([]string, error) {
	token, inToken, tokenErr := s.groupsIn(r.token)
	info, inUserInfo, err := s.groupsIn(r.userInfo)
	if inUserInfo && errors.Is(tokenErr, errGroupsElsewhere) {
		tokenErr = nil
	}
	if err := errors.Join(tokenErr, err); err != nil {
		return nil, err
	}
	if inToken && inUserInfo {
		first, _, _ := s.groupsIn(r.first) // its errors came up at the sign-in
		g.compare(token, info, first)
	}
	g.Token, g.UserInfo = g.Token || inToken, g.UserInfo || inUserInfo
	tokenCounts, userInfoCounts := r.token != nil && !g.IgnoreToken, r.userInfo != nil && !g.IgnoreUserInfo
	if r.token != nil && !inToken {
		g.TokenOnly = nil
	}
	switch {
	case len(g.TokenOnly) > 0 && r.token == nil:
		return union(g.TokenOnly, info)
	case len(g.TokenOnly) > 0:
		return union(token, info)
	case tokenCounts && inToken:
		return token, nil
	case userInfoCounts && inUserInfo:
		return info, nil
	case tokenCounts && (g.Token || !g.UserInfo), userInfoCounts && g.UserInfo:
		return nil, nil // the user has left the last group
	}
	return before, nil
}

func union(a, b []string) ([]string, error) {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
	if len(all) > groups.MaxCount || len(strings.Join(all, "")) > groups.MaxTotal {
		return nil, fmt.Errorf("with the ID token and userinfo combined, %w", groups.ErrTooMany)
	}
	return all, nil
}

func sameGroups(a, b []string) bool {
	set := func(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
	return slices.Equal(set(a), set(b))
}

// groupsIn returns the groups in one source, and whether it has the claim.
func (s *state) groupsIn(c jose.Claims) (list []string, present bool, err error) {
	list, present, err = groupsOf(c, s.cfg.GroupsClaim)
	if !present && err == nil && s.cfg.GroupsClaim == defaultGroupsClaim && s.profile.GroupsClaim != "" {
		return groupsOf(c, s.profile.GroupsClaim)
	}
	return list, present, err
}
