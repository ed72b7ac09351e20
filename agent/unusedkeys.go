// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// unusedKeys are the changed keys of the configuration that the last reload or upgrade has left out.
type unusedKeys struct {
	names []string
	// onlyByRestart means that an upgrade would leave at least one of them out, too.
	onlyByRestart bool
}

// unusedKeysOf returns the keys that a reload of next leaves out. Moved is from cluster.Node.NeedRestart.
func (p *proxyProcess) unusedKeysOf(next *settings.Proxy, moved []string) *unusedKeys {
	overlaps := settings.InEffect(p.initial, next).CheckOverlap(next.Config) != nil
	return &unusedKeys{
		names:         append(settings.NeedRestart(p.initial, next), moved...),
		onlyByRestart: len(next.Fixed) > 0 || len(moved) > 0 || overlaps || !sameAddress(p.initial.Cluster, next.Cluster),
	}
}

// tryListeners returns why a reload of next can't open the addresses of its services.
func (p *proxyProcess) tryListeners(next *settings.Proxy) error {
	err := settings.InEffect(p.initial, p.config.Load()).TryListeners(settings.InEffect(p.initial, next))
	if _, overlaps := errors.AsType[*config.OverlapError](err); overlaps {
		return fmt.Errorf("%w (hint: %s)", err, p.restartHint())
	}
	return err
}

// sameAddress reports whether other members would find the node at the same place.
func sameAddress(a, b config.Cluster) bool {
	return a.Listen == b.Listen && strings.EqualFold(a.Advertise, b.Advertise)
}

// keptAtStart returns the keys whose old values this process has taken over from an earlier one.
func (p *proxyProcess) keptAtStart() []string {
	if p.old == nil {
		return p.initial.Fixed
	}
	return slices.Concat(p.initial.Fixed, p.old.needsRestart)
}

// noteMovedAddress adds the address behind cluster.advertise to the unused keys, because an upgrade keeps the old one.
// It looks up a name, so it is no step of the upgrade itself. It must not run beside a reload.
func (p *proxyProcess) noteMovedAddress(ctx context.Context) {
	if p.old != nil {
		names := slices.Concat(p.keptAtStart(), p.cluster.NeedRestart(ctx))
		p.unused.Store(&unusedKeys{names: names, onlyByRestart: true})
	}
}

// unusedKeys returns the keys that are not in use now.
func (p *proxyProcess) unusedKeys() *unusedKeys {
	if unused := p.unused.Load(); unused != nil {
		return unused
	}
	return &unusedKeys{names: p.keptAtStart(), onlyByRestart: true}
}

func (p *proxyProcess) unusedKeyProblems() []api.Problem {
	unused := p.unusedKeys()
	if len(unused.names) == 0 {
		return nil
	}

	text := "changed but not yet in use: " + strings.Join(unused.names, ", ")
	return []api.Problem{{About: api.AboutConfiguration, Text: text, Hint: p.hintFor(unused)}}
}

// hintFor says how to apply unused keys. It returns "" if there are none.
func (p *proxyProcess) hintFor(unused *unusedKeys) string {
	switch {
	case len(unused.names) == 0:
		return ""
	case p.initial.InPod || unused.onlyByRestart:
		return p.restartHint()
	}
	return api.HintUpgrade
}

func (p *proxyProcess) restartHint() string {
	if p.initial.InPod {
		return api.HintRestartPods
	}
	return api.HintRestart
}
