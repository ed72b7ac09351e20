// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// A restart makes a node forget who has used its SSH and Kubernetes services, so a kill names all of them. That misses a
// service which the node no longer has. So the node stores when it last lost one, and publishes that time.

const serviceHistoryFile = "service-history.json" // in the state directory

// serviceHistory is about a node's SSH and Kubernetes services. Later releases read it. Only one goroutine may use it
// at a time.
type serviceHistory struct {
	Keys      []string  `json:"keys,omitempty"`      // see catalog.Offer.SSHAndKubernetes
	RemovedAt time.Time `json:"removed_at,omitzero"` // see catalog.Offer.ServiceRemovedAt

	saved bool
}

// readServiceHistory assumes a removal just now if the history is damaged, or missing at a node that has run before.
func readServiceHistory(state string, hasRunBefore bool, now time.Time) *serviceHistory {
	content, err := os.ReadFile(filepath.Join(state, serviceHistoryFile))
	if errors.Is(err, fs.ErrNotExist) && !hasRunBefore {
		return &serviceHistory{}
	}

	h := &serviceHistory{saved: true}
	if err != nil || json.Unmarshal(content, h) != nil {
		return &serviceHistory{RemovedAt: now}
	}
	return h
}

// update takes the services of a new configuration. It does not touch the disk.
func (h *serviceHistory) update(keys []string, now time.Time) {
	if slices.Equal(h.Keys, keys) {
		return
	}

	if slices.ContainsFunc(h.Keys, func(key string) bool { return !slices.Contains(keys, key) }) {
		h.RemovedAt = now
	}
	h.Keys = keys
	h.saved = false
}

// save writes the history if it has changed.
func (h *serviceHistory) save(state string) error {
	if h.saved {
		return nil
	}

	path := filepath.Join(state, serviceHistoryFile)
	content, _ := json.Marshal(h) // none of its types can fail
	if err := atomicfile.Write(path, content); err != nil {
		_ = os.Remove(path) // an outdated file could hide a removal
		return err
	}

	h.saved = true
	return nil
}
