// SPDX-License-Identifier: Apache-2.0

package configaudit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Limits on the changes, in bytes of JSON. The message of a record repeats them, and rsyslog cuts it at 8 kB.
const (
	maxPerRecord   = 3500
	maxPerOccasion = 2 << 20 // with YAML aliases, thousands of services can share one long rule
)

// compare returns the changes by service. Those outside of services have the name "". Old is nil if it is unknown.
func compare(old, now snapshot) map[string][]api.ConfigChange {
	both := maps.Clone(now)
	maps.Copy(both, old)

	changes := map[string][]api.ConfigChange{}
	for _, key := range slices.Sorted(maps.Keys(both)) {
		if old[key] != now[key] {
			service := both[key].Service
			changes[service] = append(changes[service],
				api.ConfigChange{Key: key, Old: old[key].Value, New: now[key].Value, OldUnknown: old == nil})
		}
	}
	return changes
}

// recordsOf returns at least one record for each service with changes.
func recordsOf(changes map[string][]api.ConfigChange, occasion Occasion) (records []api.AuditRecord) {
	total := 0
	for _, service := range slices.Sorted(maps.Keys(changes)) {
		for rest := changes[service]; len(rest) > 0; {
			record := api.AuditRecord{Action: api.AuditPolicy, By: "root", Reason: string(occasion), Service: service}
			if total > maxPerOccasion {
				record.Message = fmt.Sprintf("too many changes to record; changed keys without a record: %d", len(rest))
				records = append(records, record)
				break
			}

			batch, size := firstBatch(rest)
			rest = rest[len(batch):]
			total += size

			record.Changes = &batch
			record.Message = describe(batch, service)
			records = append(records, record)
		}
	}
	return records
}

// firstBatch returns the changes that fit into one record, and at least one.
func firstBatch(changes []api.ConfigChange) (batch []api.ConfigChange, size int) {
	for i, change := range changes {
		encoded, _ := json.Marshal(change) // all types have a JSON form
		if i > 0 && size+len(encoded) > maxPerRecord {
			return changes[:i], size
		}
		size += len(encoded)
	}
	return changes, size
}

// describe returns the changes for people, on one line.
func describe(changes []api.ConfigChange, service string) string {
	show := func(value string) string { return cmp.Or(strings.Join(strings.Fields(value), " "), "(none)") }

	var list []string
	for _, c := range changes {
		key := strings.TrimPrefix(c.Key, "services["+service+"].")
		if c.OldUnknown {
			list = append(list, key+": "+show(c.New))
		} else {
			list = append(list, key+": "+show(c.Old)+" → "+show(c.New))
		}
	}

	if changes[0].OldUnknown {
		return "earlier settings unknown; now " + strings.Join(list, "; ")
	}
	return strings.Join(list, "; ")
}
