// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// policy is one Content-Security-Policy: the values of each directive.
type policy map[string][]string

// policies are the policies of a page. All of them apply.
type policies []policy

const enforcedPolicy = "Content-Security-Policy"

// policiesIn parses the headers with some names.
func policiesIn(h http.Header, names ...string) (all policies) {
	for _, name := range names {
		for text := range strings.SplitSeq(strings.Join(h.Values(name), ","), ",") {
			p := policy{}
			for directive := range strings.SplitSeq(text, ";") {
				if words := strings.Fields(directive); len(words) > 0 && !p.has(strings.ToLower(words[0])) {
					p[strings.ToLower(words[0])] = words[1:]
				}
			}
			all = append(all, p)
		}
	}
	return all
}

func (p policy) has(directive string) bool {
	_, found := p[directive]
	return found
}

// sources returns the values of the first of some directives that exists. Without any, everything is allowed.
func (p policy) sources(directives ...string) []string {
	if i := slices.IndexFunc(directives, p.has); i >= 0 {
		return p[directives[i]]
	}
	return []string{"*"}
}

func (p policy) scripts() []string { return p.sources("script-src-elem", "script-src", "default-src") }

func (p policy) connections() []string { return p.sources("connect-src", "default-src") }

func hasKeyword(sources []string, keyword string) bool {
	return slices.ContainsFunc(sources, func(s string) bool { return strings.EqualFold(s, keyword) })
}

// silences reports whether the page has no scripts that could poll.
func (p policy) silences() bool {
	none := func(sources []string) bool {
		return len(sources) == 0 || len(sources) == 1 && hasKeyword(sources, "'none'")
	}
	sandbox, boxed := p["sandbox"]
	return none(p.scripts()) || none(p.connections()) ||
		boxed && !(hasKeyword(sandbox, "allow-scripts") && hasKeyword(sandbox, "allow-same-origin"))
}

// allowsOwnPaths reports whether sources cover /.curfew/ at a host, which may have a port. In doubt, they don't.
func allowsOwnPaths(sources []string, host string) bool {
	return slices.ContainsFunc(sources, func(source string) bool {
		source = strings.ToLower(source)
		if source == "'self'" || source == "https:" || source == "http:" {
			return true
		}

		pattern := strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(source, "https://"), "/"), "/.curfew")
		matches, _ := path.Match(strings.TrimSuffix(pattern, ":443"), strings.ToLower(host)) // a wrong one matches nothing
		return matches
	})
}

var nonceSource = lazy.Regexp(`^'(?i:nonce)-([A-Za-z0-9+/_-]+={0,2})'$`)

// nonces returns the nonces that the policy accepts for scripts.
func (p policy) nonces() (list []string) {
	for _, source := range p.scripts() {
		if m := nonceSource().FindStringSubmatch(source); m != nil {
			list = append(list, m[1])
		}
	}
	return list
}

// scriptTag returns the element that loads the script. It returns false if the script would violate a policy.
func (all policies) scriptTag(host string) (tag string, allowed bool) {
	var nonce, limits string
	for _, p := range all {
		if list := p.nonces(); nonce == "" && len(list) > 0 {
			nonce = list[0]
		}
		if p.has("require-trusted-types-for") {
			limits = "trusted-types"
		}
	}

	for _, p := range all {
		byHost := allowsOwnPaths(p.scripts(), host) && !hasKeyword(p.scripts(), "'strict-dynamic'")
		if !byHost && !slices.Contains(p.nonces(), nonce) || !allowsOwnPaths(p.connections(), host) {
			return "", false
		}
	}

	tag = `<script src="` + barPath + `" data-added="` + limits + `"`
	if nonce != "" {
		tag += ` nonce="` + nonce + `"`
	}
	return tag + "></script>", true
}
