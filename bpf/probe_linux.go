// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
	"github.com/curfew-proxy/curfew/bpf/fuse"
	"github.com/curfew-proxy/curfew/bpf/verifier"
	"github.com/curfew-proxy/curfew/internal/session"
)

// ProbeItem is a feature of the host that Curfew uses.
type ProbeItem struct {
	Name   string
	OK     bool
	Detail string
	Hint   string // advice if not OK
	// Denied means that this process may not run the test, so that the host may have the feature all the same.
	Denied bool
}

// Slow reports whether the test has run out of time, so that the host may have the feature all the same.
func (p ProbeItem) Slow() bool { return p.Hint == hintSlow }

// Probe tries the features that Curfew uses, on connections of its own over loopback. The agent needs only "gate". Probe
// needs Capabilities. Meanwhile it moves this process to another cgroup, so an agent must not call it. Not safe for
// concurrent use.
func Probe() (items []ProbeItem) {
	const needs = "requires Linux 5.19 with BTF and cgroup2, plus CAP_BPF, CAP_PERFMON, and CAP_NET_ADMIN"
	for _, p := range []struct {
		name  string
		probe func() (detail string, err error)
		hint  string
	}{
		{"kernel", probeKernel, ""},
		{"bpffs", func() (string, error) { return bpffs.Find() },
			"mount -t bpf bpf " + bpffs.Path +
				" (the agent does this automatically if it has permission; a container needs the host's mount)"},
		{"destroy", probeDestroy, "requires CAP_NET_ADMIN, CONFIG_INET_DIAG_DESTROY, and tcp_diag if it's built as a module"},
		{"sweep", withGate(probeSweep), needs},
		{"gate", probeGate, needs},
		{"stack", withGate(probeStack), needs + "; it also needs timer_create and headroom in RLIMIT_SIGPENDING"},
	} {
		detail, err := p.probe()
		items = append(items, newProbeItem(p.name, detail, err, p.hint))
	}
	return items
}

func newProbeItem(name, detail string, err error, hintMissing string) ProbeItem {
	refusal, isRefused := errors.AsType[*verifier.Refusal](err)
	advised, hasAdvice := errors.AsType[*advisedError](err)

	detailOfError := fmt.Sprint(err)
	if hasAdvice {
		detailOfError = strings.Replace(detailOfError, advised.Error(), advised.err.Error(), 1)
	}

	switch {
	case err == nil:
		return ProbeItem{Name: name, OK: true, Detail: detail}
	case isSlow(err):
		return ProbeItem{Name: name, Detail: "not tested: timed out", Hint: hintSlow}
	case isRefused: // the verifier answers EACCES for most faults of a program
		return ProbeItem{Name: name, Detail: refusal.Error(), Hint: refusal.Hint, Denied: refusal.Unprivileged}
	case errors.Is(err, os.ErrPermission):
		return ProbeItem{Name: name, Detail: "not tested: " + detailOfError, Hint: verifier.HintDenied(), Denied: true}
	case hasAdvice:
		return ProbeItem{Name: name, Detail: detailOfError, Hint: advised.advice}
	}
	return ProbeItem{Name: name, Detail: detailOfError, Hint: hintMissing}
}

// probeGate also fails if only this process can reach cgroup2. The agent's unit may not mount it, as CgroupRoot does.
func probeGate() (string, error) {
	_, mountErr := mountedCgroup2()
	_, systemdErr := os.Stat("/run/systemd/system") // as sd_booted(3)
	if errors.Is(mountErr, errNoCgroup2) && systemdErr == nil {
		return "", advise("systemd is using only cgroup v1, so the service can't start", mountErr, hintCgroup2)
	}

	return withGate(func(_ *Objects, t *Tagger) (string, error) { return "cgroup_skb", t.SelfTest(1) })()
}

func probeKernel() (string, error) {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "", os.NewSyscallError("uname", err)
	}
	release := unix.ByteSliceToString(u.Release[:])
	if !kernelHasBTF() {
		return "", fmt.Errorf("%s has no /sys/kernel/btf/vmlinux", release)
	}
	return release, nil
}

func probeDestroy() (string, error) {
	near, far, err := loopbackPair()
	if err != nil {
		return "", err
	}
	defer abortAll(near, far)
	t, err := NewTagger()
	if err != nil {
		return "", err
	}
	defer t.Close()
	var s session.Socket
	if err := control(near, func(fd int) (err error) { s, err = identify(fd, t.netns); return err }); err != nil {
		return "", err
	}
	d, err := NewDestroyer()
	if err != nil {
		return "", err
	}
	defer d.Close()
	out := make([]Outcome, 1)
	if err := d.Destroy([]session.Socket{s}, out); err != nil {
		return "", err
	}
	if out[0] != Destroyed {
		return "", fmt.Errorf("socket %v", out[0])
	}
	if err := receive(far, patience); !errors.Is(err, unix.ECONNRESET) {
		return "", fmt.Errorf("socket %v, far end %w", out[0], err)
	}
	return "SOCK_DESTROY", nil
}

// withGate returns a function that loads the programs, moves this process to a new gated cgroup, and calls probe.
func withGate(probe func(*Objects, *Tagger) (string, error)) func() (string, error) {
	return func() (detail string, err error) {
		instance := "probe-" + strconv.Itoa(os.Getpid())
		o, err := Load(Config{Instance: instance, Unpinned: true, Sessions: 8})
		if err != nil {
			return "", err
		}
		defer o.Close()
		err = inCgroup(instance, func(dir string) error {
			if err := o.AttachGate(dir); err != nil {
				return err
			}
			t, err := NewTagger()
			if err != nil {
				return err
			}
			defer t.Close()
			detail, err = probe(o, t)
			return err
		})
		return detail, err
	}
}

func probeSweep(o *Objects, t *Tagger) (string, error) {
	near, far, err := loopbackPair()
	if err != nil {
		return "", err
	}
	defer abortAll(near, far)
	if err := t.Open(1, Now().Add(time.Minute), Label{}); err != nil {
		return "", err
	}
	sock, tagErr := t.Tag(near, 1, session.ClientLeg, 0)
	if err := errors.Join(tagErr, t.End(1)); err != nil {
		return "", err
	}
	done, err := o.Sweep()
	if err != nil {
		return "", err
	}
	if len(done) != 1 || done[0].Socket != sock || done[0].Outcome != Destroyed {
		return "", fmt.Errorf("the sweep returned %v", done)
	}
	if err := o.SweepError(); err != nil {
		return fmt.Sprintf("iterator to list sockets, SOCK_DESTROY to destroy them (no bpf_sock_destroy: %v)", err), nil
	}
	return "iterator with bpf_sock_destroy", nil
}

// probeStack tries the two steps by which the kernel alone ends the connections of a process that hangs: it takes a
// fuse, and the close of a socket resets the peer through the shut gate.
func probeStack(_ *Objects, t *Tagger) (string, error) {
	f, err := fuse.New()
	if err != nil {
		return "", err
	}
	err = f.Reset(time.Hour)
	f.Close()
	if err != nil {
		return "", err
	}

	near, far, err := loopbackPair()
	if err != nil {
		return "", err
	}
	defer abortAll(near, far)
	if err := t.Open(1, Now().Add(time.Minute), Label{}); err != nil {
		return "", err
	}
	_, tagErr := t.Tag(near, 1, session.ClientLeg, 0)
	if err := errors.Join(tagErr, t.End(1), near.SetLinger(0), near.Close()); err != nil {
		return "", err
	}

	if err := receive(far, patience); !errors.Is(err, unix.ECONNRESET) {
		return "", fmt.Errorf("socket closed, far end %w", err)
	}
	return fmt.Sprintf("the kernel watchdog kills a proxy process that hangs for %v, "+
		"which resets its connections", fuse.Timeout), nil
}

// inCgroup runs fn while this process is in a new cgroup below its own.
func inCgroup(instance string, fn func(dir string) error) (err error) {
	dir, err := CreateCgroup(instance)
	if err != nil {
		return err
	}
	pid := []byte(strconv.Itoa(os.Getpid()))
	if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), pid, 0); err != nil {
		return errors.Join(hint("enter cgroup", err), RemoveCgroup(dir))
	}
	defer func() {
		back := os.WriteFile(filepath.Join(filepath.Dir(dir), "cgroup.procs"), pid, 0)
		err = errors.Join(err, back, RemoveCgroup(dir))
	}()
	return fn(dir)
}
