// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"slices"
	"testing"
	"time"
)

func TestKillEndsJobsByDefault(t *testing.T) {
	h := newHostWith(t, defaultSSH)
	h.startJob(h.login(newPerson(t, "dee", time.Hour), defaultSSH), "dee")

	result := kill(t, "--subject", "dee")
	h.mustBeGone("dee")
	if len(result.Untracked) > 0 {
		t.Errorf("the kill calls the service untracked: %+v", result)
	}
}

// A link in place of the directory for pins keeps the agent from loading the programs.
func TestDefaultWorksUntrackedWhereTrackingFails(t *testing.T) {
	h := newHostWith(t)
	awaitNoTracing(t)
	must(t, "ln", "-s", "/dev/null", pinRoot)
	t.Cleanup(func() { must(t, "rm", "-f", pinRoot) })

	useServices(t, defaultSSH)
	h.startJob(h.login(newPerson(t, "flo", time.Hour), defaultSSH), "flo")

	result := kill(t, "--subject", "flo")
	h.mustRun("flo")
	if !slices.Equal(result.Untracked, []string{defaultSSH.name}) {
		t.Errorf("the kill doesn't say that processes may still run: %+v", result)
	}
}
