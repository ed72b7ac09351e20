// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/test/kit"
)

const (
	pinRoot = "/sys/fs/bpf/curfew-processes"
	pinDir  = pinRoot + "/guest/"
)

// pinnedProgram returns the ID of the program behind a pinned link.
func pinnedProgram(t testing.TB, name string) ebpf.ProgramID {
	t.Helper()
	pinned := kit.Must(link.LoadPinnedLink(pinDir+name, nil))(t)
	defer pinned.Close()

	info := kit.Must(pinned.Info())(t)
	return info.Program
}

// awaitNoRecords waits until the pinned maps are empty. The record of an ended login stays for over a minute.
func awaitNoRecords(t *testing.T) {
	t.Helper()
	for _, name := range []string{"claims", "owners", "counts", "ended", "accounts"} {
		records := kit.Must(ebpf.LoadPinnedMap(pinDir+name, nil))(t)
		defer records.Close()

		eventuallyWithin(t, 3*time.Minute, "an empty map "+name, func() error {
			key, err := records.NextKeyBytes(nil)
			if key != nil {
				return fmt.Errorf("it has the key %x", key)
			}
			return err
		})
	}
}

// awaitNoTracing waits until the kernel has no pin and no program of the setting.
func awaitNoTracing(t testing.TB) {
	t.Helper()
	eventually(t, "a kernel without tracing programs", func() error {
		if _, err := os.Stat(pinRoot); err == nil {
			return errors.New(pinRoot + " exists")
		}

		for id, err := ebpf.ProgramGetNextID(0); err == nil; id, err = ebpf.ProgramGetNextID(id) {
			if name := tracingName(id); slices.Contains([]string{"on_fork", "on_exec", "trap", "unmark"}, name) {
				return fmt.Errorf("the program %s is loaded", name)
			}
		}
		return nil
	})
}

// tracingName returns the name of a tracing program. It returns "" for other programs, and for those that have gone.
func tracingName(id ebpf.ProgramID) string {
	program, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return ""
	}
	defer program.Close()

	info, err := program.Info()
	if err != nil || info.Type != ebpf.Tracing {
		return ""
	}
	return info.Name
}

func TestProcessesStayWithoutTheSetting(t *testing.T) {
	h := newHostWith(t, untrackedSSH)
	awaitNoTracing(t)
	una := newPerson(t, "una", time.Hour)
	h.startJob(h.login(una, untrackedSSH), "before")

	useServices(t, systemSSH)
	if name := tracingName(pinnedProgram(t, "on_fork")); name != "on_fork" {
		t.Fatalf("with the setting, the pinned program is %q", name)
	}
	h.startJob(h.login(una, systemSSH), "marked")

	useServices(t, untrackedSSH)
	awaitNoTracing(t)

	result := kill(t, "--subject", "una")
	h.mustRun("before", "marked")
	if !slices.Equal(result.Untracked, []string{untrackedSSH.name}) || result.Processes.Total() != 0 {
		t.Errorf("the kill does not say that processes may still run: %+v", result)
	}
}

// The agent keeps the setting, so that TestPurge finds pins to remove.
func TestProcessesAreMarkedAfterReboot(t *testing.T) {
	restartAfresh(t, systemSSH.yaml())
	h := newHost(t)
	h.startJob(h.login(newPerson(t, "rex", time.Hour), systemSSH), "rex")

	kill(t, "--subject", "rex")
	h.mustBeGone("rex")
	pinnedProgram(t, "on_fork")
}
