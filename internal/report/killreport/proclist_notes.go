// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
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
		notes = append(notes, "others may depend on "+shared+
			" belonging to containers or mounts; to keep one running, run this on its host: curfew keep --pid PID")
	case r.Counts.Shared > 0:
		notes = append(notes, "others may have depended on "+shared+
			" belonging to containers or mounts; restart the containers or mounts, even if they look healthy")
	}

	notes = append(notes, describeFirst(r.Survivors.Revoked, limit, describeRevoked)...)
	return append(notes, describeFirst(r.Survivors.Unmarked, limit, describeUnmarked)...)
}

func describeFirst[T any](list []T, limit int, describe func(T) string) (notes []string) {
	for _, element := range list[:min(len(list), limit)] {
		notes = append(notes, describe(element))
	}
	if len(list) > limit {
		notes = append(notes, fmt.Sprintf("and %d more like this", len(list)-limit))
	}
	return notes
}

func describeRevoked(u api.RevokedUser) string {
	why := ""
	if u.End.Message != "" {
		why = " (" + u.End.Message + ")"
	}
	return fmt.Sprintf("%s still has %s%s after the provider revoked access%s; to kill the jobs, run: %s",
		u.User, listing.Count(u.Processes, "process"), on(cmp.Or(u.Connector, u.Node)), why, u.Command)
}

func describeUnmarked(u api.UnmarkedProcesses) string {
	var parts []string
	if u.Service != "" {
		parts = append(parts, "a connection to "+u.Service+on(cmp.Or(u.Connector, u.Node))+
			" wasn't tagged, so any jobs started from it keep running")
	}

	if u.Count > 0 {
		var pids []string
		for _, pid := range u.PIDs {
			pids = append(pids, strconv.Itoa(pid))
		}
		if u.Count > len(pids) {
			pids = append(pids, "...")
		}
		parts = append(parts, fmt.Sprintf("Unix user %s has %s%s, which kills can't reach: PID %s",
			u.UnixUser, listing.Count(u.Count, "untracked process"), on(cmp.Or(u.Connector, u.Node)), strings.Join(pids, ", ")))
	}
	return strings.Join(parts, "; ")
}

func on(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}
