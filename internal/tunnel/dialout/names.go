// SPDX-License-Identifier: Apache-2.0

package dialout

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

const maxLabels = 16

var (
	namePattern  = lazy.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	labelPattern = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$`)
)

// CheckName returns an error unless a connector can have a name. It becomes a part of host names.
func CheckName(name string) error {
	if !namePattern().MatchString(name) {
		return fmt.Errorf("%.80q is not a valid connector name: use up to 63 lowercase letters, digits, "+
			"and inner hyphens", name)
	}
	return nil
}

// Labels describe a connector, or select connectors.
type Labels map[string]string

// Check returns an error unless a connector can have these labels.
func (l Labels) Check() error {
	if len(l) > maxLabels {
		return fmt.Errorf("too many labels (%d): use at most %d", len(l), maxLabels)
	}
	for key, value := range l {
		if !labelPattern().MatchString(key) || !labelPattern().MatchString(value) {
			return fmt.Errorf("%.160q is not a valid label: its key and value must each be 1 to 63 letters, "+
				"digits, or . _ / -", key+"="+value)
		}
	}
	return nil
}

// Include reports whether l has all wanted labels.
func (l Labels) Include(wanted map[string]string) bool {
	for key, value := range wanted {
		if l[key] != value {
			return false
		}
	}
	return true
}

// String returns the labels in the order of their keys, as in env=prod,role=web.
func (l Labels) String() string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, key+"="+l[key])
	}
	return strings.Join(pairs, ",")
}

// Network returns the network of an upstream: "unix" for an absolute path, and otherwise "tcp".
func Network(upstream string) string {
	if strings.HasPrefix(upstream, "/") {
		return "unix"
	}
	return "tcp"
}

// SameUpstream reports whether two spellings mean one upstream. Letter case counts only in the path of a Unix socket.
func SameUpstream(a, b string) bool {
	return a == b || (Network(a) == "tcp" && strings.EqualFold(a, b))
}
