// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package kernels checks that a kernel takes all BPF programs, and that they end connections there. Some of them trace
// the whole host, and one test freezes a file system, so they run only in the guests of test/hosts/vm/kernels.sh.
package kernels

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cilium/ebpf/btf"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) {
	if !kit.InGuest() {
		fmt.Println("these tests run in a virtual machine: make kernels")
		return
	}
	os.Exit(m.Run())
}

// With the setting processes, the agent loads the programs for them, and doctor tries them. That needs no sshd.
const services = `
  - {name: echo, upstream: %q, allow: 'true'}
  - {name: ssh, protocol: ssh, upstream: '127.0.0.1:22', processes: end-on-kill, allow: 'true'}
`

func TestKernel(t *testing.T) {
	a := harness.Start(t, harness.Config{Program: "/bin/curfew", Extra: harness.SlowHandshakes,
		Services: fmt.Sprintf(services, peers.StartEcho(t))})
	_, bob := a.CreateSession(t, "bob", time.Hour)
	bystander := a.Connect(t, bob, "echo")

	t.Run("Programs", func(t *testing.T) { testPrograms(t, a) })
	t.Run("Kill", func(t *testing.T) { testKill(t, a) })
	t.Run("Deadline", func(t *testing.T) { testDeadline(t, a) })

	probe.MustWork(t, bystander)
}

func testPrograms(t *testing.T, a *harness.Agent) {
	report := a.Curfew(t, "doctor", "-o", "json")
	list := harness.Decode[[]api.Check](t, report)
	rows := map[string]api.Check{}
	for _, row := range list {
		rows[row.Name] = row
	}

	wanted := []string{"gate", "sweep", "stack", "sandbox"}
	if _, err := os.Stat("/modules/tcp_diag.ko"); err == nil || rows["destroy"].OK {
		wanted = append(wanted, "destroy", "processes")
	} else {
		t.Log("NOT TESTED, because Debian offers no module tcp_diag: the layer destroy, and the end of a process")
	}
	for _, name := range wanted {
		if !rows[name].OK {
			t.Errorf("doctor's row %s: %+v", name, rows[name])
		}
	}

	// The agent also starts without these programs.
	if _, err := os.Stat("/sys/fs/bpf/curfew-processes/" + a.Name + "/on_fork"); err != nil {
		t.Errorf("the programs for processes are not loaded: %v", err)
	}
	if sweep := rows["sweep"].Detail; hasSockDestroy(t) && !strings.Contains(sweep, "with bpf_sock_destroy") {
		t.Errorf("the program sweep is not loaded: %s", sweep)
	}
}

func hasSockDestroy(t *testing.T) bool {
	types, err := btf.LoadKernelSpec()
	kit.Check(t, err)

	_, err = types.AnyTypesByName("bpf_sock_destroy")
	return !errors.Is(err, btf.ErrNotFound)
}

func testKill(t *testing.T, a *harness.Agent) {
	_, alice := a.CreateSession(t, "alice", time.Hour)
	conn := a.Connect(t, alice, "echo")

	kill, result := a.KillJSON(t, "--subject", "alice", "--wait", harness.Timeout.String())
	if result.Code != 0 || !kill.Verified || kill.Destroyed+kill.Gone != 1 {
		t.Errorf("kill: %+v", result)
	}
	probe.MustEnd(t, conn)
}

// The proxy process is stopped shortly before the deadline, so the end is the work of the BPF programs.
func testDeadline(t *testing.T, a *harness.Agent) {
	proxy := a.ProxyPID(t)
	created, carol := a.CreateSession(t, "carol", 10*time.Second)
	conn := a.Connect(t, carol, "echo")

	time.Sleep(time.Until(created.Deadline) - 5*time.Second)
	harness.Signal(t, proxy, syscall.SIGSTOP)
	defer harness.Signal(t, proxy, syscall.SIGCONT)

	if time.Now().After(created.Deadline) {
		t.Fatal("the proxy process was stopped only after the deadline")
	}

	probe.MustEnd(t, conn)
	if status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", proxy)); !strings.Contains(string(status), "(stopped)") {
		t.Error("the connection has ended only with the stopped proxy process")
	}
	if early := time.Until(created.Deadline); early > 100*time.Millisecond {
		t.Errorf("the connection has ended %v too early", early)
	}
}
