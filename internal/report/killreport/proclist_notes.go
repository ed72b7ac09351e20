// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Notes returns a sentence for each thing that an operator may have to do next. It has up to limit about each kind of
// survivor, and counts the others.
func (r ProcessReport) Notes(limit int) (notes []string) {
	switch shared := listing.Count(r.Counts.Shared, "process"); {
	case r.Counts.Shared > 0 && r.DryRun:
		notes = append(notes, "others may depend on "+shared+" of containers or mounts; "+
			"to rescue one, run on its host: curfew keep --pid PID")
	case r.Counts.Shared > 0:
		notes = append(notes, "others may have depended on "+shared+" of containers or mounts; "+
			"restart those, even if their status looks good")
	}

	notes = append(notes, describeFirst(r.Survivors.Revoked, limit, describeRevoked)...)
	return append(notes, describeFirst(r.Survivors.Unmarked, limit, describeUnmarked)...)
}

func describeFirst[T any](list []T, limit int, describe func(T) string) (notes []string) {
	for _, element := range list[:min(len(list), limit)] {
		notes = append(notes, describe(element))
	}
	if len(list) > limit {
		notes = append(notes, fmt.Sprintf("and %d more like that", len(list)-limit))
	}
	return notes
}

func describeRevoked(u api.RevokedUser) string {
	why := ""
	if u.End.Message != "" {
		why = " (" + u.End.Message + ")"
	}
	return fmt.Sprintf("%s still has %s%s after a revocation by the provider%s; to end the jobs: %s",
		u.User, listing.Count(u.Processes, "process"), on(u.Node), why, u.Command)
}

func describeUnmarked(u api.UnmarkedProcesses) string {
	var parts []string
	if u.Service != "" {
		parts = append(parts, "a connection to "+u.Service+on(u.Node)+" got no mark, so any jobs from it go on")
	}

	if u.Count > 0 {
		var pids []string
		for _, pid := range u.PIDs {
			pids = append(pids, strconv.Itoa(pid))
		}
		if u.Count > len(pids) {
			pids = append(pids, "...")
		}
		parts = append(parts, fmt.Sprintf("the Unix user %s has %s%s without a mark, which no kill ends: PID %s",
			u.UnixUser, listing.Count(u.Count, "process"), on(u.Node), strings.Join(pids, ", ")))
	}
	return strings.Join(parts, "; ")
}

func on(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}
