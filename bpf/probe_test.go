// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
)

func init() { roles["probe"] = probeMain }

func probeMain() error {
	before, err := ownCgroup()
	if err != nil {
		return err
	}
	for _, item := range Probe() {
		fmt.Printf("%s %v %s %s\n", item.Name, item.OK, item.Detail, item.Hint)
	}
	if after, err := ownCgroup(); err != nil || after != before {
		return fmt.Errorf("left in cgroup %s, %w", after, err)
	}
	return nil
}

// Probe moves its process to another cgroup, so it runs in a process of its own.
func TestProbe(t *testing.T) {
	for who, uid := range map[string]string{"root": "0", "nobody": "65534"} {
		out := probe(t, "", "setpriv", "--reuid", uid)
		for _, layer := range []string{"destroy", "sweep", "gate", "stack"} {
			want := fmt.Sprintf("%s %v ", layer, who == "root")
			if !strings.Contains(out, want) {
				t.Errorf("as %s: no %q in %s", who, want, out)
			}
		}
	}
}

// A container has a cgroup namespace of its own, and sees the host's cgroups. The gate could not be attached there.
func TestProbeInCgroupNamespace(t *testing.T) {
	dir, err := CreateCgroup(newInstance(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := RemoveCgroup(dir); err != nil {
			t.Error(err)
		}
	}()
	if out := probe(t, dir, "unshare", "--cgroup"); strings.Contains(out, " false ") {
		t.Error(out)
	}
}

// probe runs probeMain with a command that changes its privileges or namespaces, in a cgroup unless that is empty.
func probe(t *testing.T, cgroup string, command ...string) string {
	t.Helper()
	exe, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer exe.Close()
	cmd := exec.Command(command[0], append(command[1:], "/proc/self/fd/3")...)
	cmd.ExtraFiles = []*os.File{exe}
	cmd.Env = append(os.Environ(), roleVar+"=probe")
	if cgroup != "" {
		f, err := os.Open(cgroup)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(f.Fd())}
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestSelfTest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.proxy.do(order{Do: "selftest", Number: 5})
	r.proxy.do(order{Do: "selftest", Number: 6})

	// The self-test fails in a proxy process outside the gated cgroup, or without a gate.
	outside, err := NewTagger()
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	if err := outside.SelfTest(7); err == nil {
		t.Error("passes outside the gated cgroup")
	}
	for _, l := range r.objects.gate[:2] {
		if err := l.Unpin(); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	r.objects.gate = r.objects.gate[2:]
	if a := r.proxy.try(order{Do: "selftest", Number: 8}); !strings.Contains(a.Err, "data still passed") {
		t.Errorf("with the gate gone: %q", a.Err)
	}
}

// Regression test: a sweep destroyed the socket of the self-test, and one of 21 agents did not start.
func TestSelfTestDuringSweeps(t *testing.T) {
	r := newRig(t)
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		for {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			if _, err := r.objects.Sweep(); err != nil {
				stopped <- err
				return
			}
			time.Sleep(80 * time.Millisecond) // a sweep in many tests, but not in each of their attempts
		}
	}()
	for i := range 10 {
		if a := r.proxy.try(order{Do: "selftest", Number: uint64(1000 * (i + 1))}); a.Err != "" {
			t.Errorf("self-test %d: %s", i, a.Err)
		}
	}
	close(stop)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

func TestSlowIsNotMissing(t *testing.T) {
	for cause, slow := range map[error]bool{os.ErrDeadlineExceeded: true, ErrGone: true, errSwept: true, ErrNotGated: false} {
		item := newProbeItem("gate", "", fmt.Errorf("self-test: %w", cause), "a newer kernel")
		if item.OK || item.Slow() != slow || strings.Contains(item.Hint, "kernel") == slow {
			t.Errorf("%v: %+v", cause, item)
		}
	}
}

func TestDeniedIsNotMissing(t *testing.T) {
	for cause, denied := range map[error]bool{syscall.EACCES: true, syscall.EPERM: true, syscall.ENOENT: false} {
		item := newProbeItem("gate", "", hint("load programs", cause), "a newer kernel")
		if item.OK || item.Denied != denied || (item.Hint == "a newer kernel") == denied {
			t.Errorf("%v: %+v", cause, item)
		}
		if strings.Contains(item.Detail+item.Hint, "as root") {
			t.Errorf("root is told to become root: %+v", item)
		}
	}
}

func TestProgramThatHoldsTheHookIsNamed(t *testing.T) {
	dir, err := CreateCgroup(newInstance(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := RemoveCgroup(dir); err != nil {
			t.Error(err)
		}
	}()
	cgroup, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer cgroup.Close()

	passAll, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.CGroupSKB,
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 1), asm.Return()}})
	if err != nil {
		t.Fatal(err)
	}
	defer passAll.Close()
	alone := link.RawAttachProgramOptions{Target: int(cgroup.Fd()), Program: passAll, Attach: ebpf.AttachCGroupInetIngress}
	if err := link.RawAttachProgram(alone); err != nil {
		t.Fatal(err)
	}

	out := probe(t, dir, "env")
	if !strings.Contains(out, "BPF_F_ALLOW_MULTI") || strings.Contains(out, "root") || strings.Contains(out, "not tested") {
		t.Error(out)
	}
}

// A starved process comes to its read after the timeout. It must neither miss a good gate nor approve a leaking one.
func TestSelfTestSeesAByteAfterItsTimeout(t *testing.T) {
	near, far, err := loopbackPair()
	if err != nil {
		t.Fatal(err)
	}
	defer abortAll(near, far)
	if _, err := far.Write([]byte{1, 2}); err != nil {
		t.Fatal(err)
	}
	for _, timeout := range []time.Duration{patience, -time.Second} {
		if err := receive(near, timeout); err != nil {
			t.Errorf("with %v left: %v", timeout, err)
		}
	}
}
