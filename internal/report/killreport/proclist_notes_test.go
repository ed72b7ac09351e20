// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestReportSaysWhatToRestartAndWhatGoesOn(t *testing.T) {
	job := api.Process{Node: "db1", Program: "sleep", UnixUser: "ann"}
	r := ProcessReport{
		Counts: api.ProcessCounts{Ended: 3, Shared: 1, Spared: 1},
		List: []api.Process{job, job, {Node: "db1", Program: "conmon", UnixUser: "root", Shared: api.SharedScope,
			Scope: "libpod-conmon-" + strings.Repeat("4f", 32) + ".scope"}},
		Survivors: api.Survivors{
			Spared: []api.Process{
				{Node: "db2", PID: 7, Program: "sshfs", UnixUser: "root", Shared: api.SharedMount, Outcome: api.OutcomeSpared},
			},
			Revoked: []api.RevokedUser{
				{Node: "db1", User: "bob", Processes: 2, End: session.End{Message: "disabled"}, Command: "curfew kill --subject u2"},
			},
			Unmarked: []api.UnmarkedProcesses{{Node: "db1", UnixUser: "ann", Count: 9, PIDs: []int{8, 9}}, {Service: "box"}, {}},
		},
	}

	got := strings.Join(slices.Concat([]string{r.Summary()}, r.Lines(2), r.Notes(2)), "\n")
	want := `processes: 3 ended, 0 left, 1 spared
conmon as root on db1: 1 ended [shared: libpod-conmon-4f4f4f4f4f4f]
sshfs as root on db2: 1 spared, PID 7 [shared: mount]
and 2 more
others may have depended on 1 process belonging to containers or mounts; restart the containers or mounts, even if they look healthy
bob still has 2 processes on db1 after the provider revoked access (disabled); to kill the jobs, run: curfew kill --subject u2
Unix user ann has 9 untracked processes on db1, which kills can't reach: PID 8, 9, ...
a connection to box wasn't tagged, so any jobs started from it keep running
and 1 more like this`
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
