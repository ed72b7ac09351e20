// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// A connector does not start with a key from another host, as a member does not. But it cannot notice a clone that has
// kept all IDs of its host. So of two running connectors with one key, a member refuses the one that it has met later.

const (
	copyShownFor   = time.Hour // as a problem; it also limits the audit records
	maxCopiesShown = 10

	rivalPatience = 5 * time.Second // within helloTimeout
	rivalPoll     = 20 * time.Millisecond
)

var (
	errDuplicate   = errors.New("another running connector has the same key")
	errRivalSilent = errors.New("the node is waiting to hear from the previous connector with this key")
)

// process is one run of a connector.
type process struct {
	instance string // see InstanceOf
	id       string // see dialout.Hello.Process
	renamed  bool
}

func processOf(hello dialout.Hello, leaf *x509.Certificate) process {
	return process{instance: InstanceOf(leaf), id: fmt.Sprintf("%.32s", hello.Process), renamed: hello.Renamed}
}

// isRival reports whether a spare is from another process with the same key.
func (p process) isRival(s *spare) bool {
	return s.instance == p.instance && s.id != p.id
}

// refusedCopy describes two hosts with one key.
type refusedCopy struct {
	at              time.Time
	served, refused netip.Addr
	renamed         bool // the refused host has a new name, under which it can join
}

// refuseCopy returns errDuplicate if another process with the same key runs, and keeps its place. The spares of a host
// that has lost power linger, so it probes them first.
func (h *Hub) refuseCopy(ctx context.Context, name string, p process, source netip.Addr) error {
	began := time.Now()
	for {
		alive, pending := h.findRival(name, p, began)
		switch {
		case alive != nil && alive.renamed && !p.renamed: // the copy came first
			h.noteCopy(name, refusedCopy{at: began, served: source, refused: alive.origin.Address, renamed: true})
			h.dropRivals(name, p)
			return nil
		case alive != nil:
			h.noteCopy(name, refusedCopy{at: began, served: alive.origin.Address, refused: source, renamed: p.renamed})
			return errDuplicate
		case !pending:
			return nil
		case ctx.Err() != nil || time.Since(began) > rivalPatience:
			return errRivalSilent
		}

		h.suspect(name, p.isRival)
		time.Sleep(rivalPoll)
	}
}

// findRival returns a rival's spare that has answered since a time, and whether a rival has any spare.
func (h *Hub) findRival(name string, p process, since time.Time) (alive *spare, pending bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	host := h.hosts[name]
	if host == nil {
		return nil, false
	}
	for _, s := range host.spares {
		if p.isRival(s) && s.probes.answered.After(since) {
			return s, true
		}
	}
	return nil, slices.ContainsFunc(host.spares, p.isRival)
}

func (h *Hub) dropRivals(name string, p process) {
	h.mu.Lock()
	host := h.hosts[name]
	h.mu.Unlock()

	if host != nil {
		h.drop(host, p.isRival)
	}
}

func (h *Hub) noteCopy(name string, c refusedCopy) {
	h.mu.Lock()
	host := h.hosts[name]
	isNews := host != nil && time.Since(host.copy.at) > copyShownFor
	if isNews {
		host.copy = c
	}
	h.mu.Unlock()

	if isNews {
		h.agent.Record(api.Caller{}, c.describe(name))
	}
}

func (c refusedCopy) describe(name string) string {
	return fmt.Sprintf("two hosts had the key for connector %s: the one at %v was accepted, and the one at %v was refused",
		name, c.served.Unmap(), c.refused.Unmap())
}

// Problems reports the copies that this member has refused in the last hour.
func (h *Hub) Problems() (list []api.Problem) {
	copies := map[string]refusedCopy{}
	h.mu.Lock()
	for name, host := range h.hosts {
		if time.Since(host.copy.at) <= copyShownFor {
			copies[name] = host.copy
		}
	}
	h.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(copies))[:min(len(copies), maxCopiesShown)] {
		hint := "delete the connector's state on the copy, then restart both connectors"
		if copies[name].renamed {
			hint = "the copy will join under its own name if it has a token; " +
				"if it's missing from `curfew connectors`, check its log"
		}
		hint += "; if you didn't make the copy, run: curfew cluster remove --connector " + shell.Quote(name)
		list = append(list, api.Problem{About: "connectors", Text: copies[name].describe(name), Hint: hint})
	}
	return list
}
