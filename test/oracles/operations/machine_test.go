// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A machine has its own network, host name, /etc, /run, /var/lib, BPF file system and cgroup. So the manual's commands
// work on it with their default paths.
type machine struct {
	site    *site
	name    string // its first host name
	address string
	slot    int // its port at the switch
	net     *network.Host
	dir     string   // has its /etc and its program
	holder  int      // ID of the process that keeps its namespaces
	cgroup  *os.File // has all its other processes
}

const mountScript = `set -e
mount --bind "$1/etc" /etc
mount -t tmpfs -o size=32m,mode=755 disk /var/lib
mount -t tmpfs -o mode=755 run /run
mount -t bpf bpf /sys/fs/bpf
mount --bind "$1/boot_id" /proc/sys/kernel/random/boot_id
mkdir -m 711 /var/lib/curfew
hostname "$2"
echo ready
exec cat`

func (s *site) newMachine(name, program string) *machine {
	slot := s.takeSlot()
	m := &machine{site: s, name: name, slot: slot, address: s.net.Addr(slot), net: s.net.Hosts[slot]}
	m.dir = filepath.Join(s.dir, name)
	s.check(os.MkdirAll(m.dir+"/etc/curfew", 0o755))
	s.check(os.WriteFile(m.dir+"/boot_id", []byte(randomID()), 0o644))
	m.install(program)
	m.makeCgroup()

	cmd := exec.Command("unshare", "--mount", "--uts", "sh", "-c", mountScript, "-", m.dir, name)
	_, err := cmd.StdinPipe() // it ends with the test's process
	s.check(err)
	var holder *peers.Process
	m.do(func() { holder = peers.Start(s.t, cmd) })
	kit.Eventually(s.t, "the mounts of "+name, func() bool { return strings.HasSuffix(holder.Output(), "ready\n") })
	m.holder = cmd.Process.Pid

	m.write("/etc/passwd", "root:x:0:0::/var/lib:/bin/sh\ncurfew:x:64999:64999::/:/bin/false\n", 0o644)
	m.write("/etc/machine-id", randomID(), 0o644)
	m.write(trustFile, s.trustedRoots, 0o644)

	s.machines = append(s.machines, m)
	s.setDNS(name+domain, m.address)
	return m
}

func randomID() string { return fmt.Sprintf("%016x%016x\n", rand.Uint64(), rand.Uint64()) }

// makeCgroup makes the machine's cgroup below that of the test. The end of the test kills its processes.
func (m *machine) makeCgroup() {
	s := m.site
	root := "/sys/fs/cgroup"
	if _, err := os.Stat(root + "/unified"); err == nil {
		root += "/unified"
	}
	_, own, _ := strings.Cut(s.read("/proc/self/cgroup"), "0::")

	dir, err := os.MkdirTemp(root+strings.TrimSpace(own), "life-")
	s.check(err)
	s.check(os.Chmod(dir, 0o755))
	m.cgroup, err = os.Open(dir)
	s.check(err)

	s.t.Cleanup(func() {
		m.killAll()
		s.check(errors.Join(m.cgroup.Close(), os.Remove(dir)))
	})
}

// killAll kills the machine's processes, and removes the cgroups that they have made.
func (m *machine) killAll() {
	dir := m.cgroup.Name()
	m.site.check(os.WriteFile(dir+"/cgroup.kill", []byte("1"), 0))
	kit.Eventually(m.site.t, "the end of all processes", func() bool {
		return strings.Contains(m.site.read(dir+"/cgroup.events"), "populated 0")
	})
	m.site.check(exec.Command("find", dir, "-mindepth", "1", "-type", "d", "-delete").Run())
}

func (m *machine) freeze() error {
	return os.WriteFile(m.cgroup.Name()+"/cgroup.freeze", []byte("1"), 0)
}
func (m *machine) thaw() error { return os.WriteFile(m.cgroup.Name()+"/cgroup.freeze", []byte("0"), 0) }

// unplug makes the switch drop the machine's packets, until plugIn.
func (m *machine) unplug() { m.setPort("nomaster") }
func (m *machine) plugIn() { m.setPort("master", "lan") }

func (m *machine) setPort(settings ...string) {
	lan := m.site.net
	cmd := exec.Command("ip", append([]string{"link", "set", lan.Port(m.slot).Attrs().Name}, settings...)...)
	m.site.check(lan.Switch.Do(cmd.Run))
}

// switchOff ends all processes without a word to their peers, and clears what a reboot clears.
func (m *machine) switchOff() {
	m.site.logf("%s is switched off", m.name)
	m.unplug()
	m.killAll()
	m.must("umount -l /run /sys/fs/bpf && mount -t tmpfs -o mode=755 run /run && mount -t bpf bpf /sys/fs/bpf")
	m.site.check(os.WriteFile(m.dir+"/boot_id", []byte(randomID()), 0o644))
}

// install replaces the machine's curfew, as a package does.
func (m *machine) install(program string) {
	path := m.dir + "/curfew"
	m.site.check(os.RemoveAll(path))
	if os.Link(program, path) != nil { // it is on another file system
		m.site.check(exec.Command("install", program, path).Run())
	}
}

// do calls f in the machine's network.
func (m *machine) do(f func()) {
	m.site.check(m.net.Do(func() error {
		f()
		return nil
	}))
}

// path returns the name under which the test reaches a file of the machine.
func (m *machine) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", m.holder, name) }

// write replaces a file in one step.
func (m *machine) write(name, content string, mode os.FileMode) {
	m.site.check(os.WriteFile(m.path(name+".new"), []byte(content), mode))
	m.site.check(os.Rename(m.path(name+".new"), m.path(name)))
}

// command returns a command that runs a line in root's shell.
func (m *machine) command(line string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(m.holder), "--mount", "--uts", "--net", "sh", "-c", line)
	cmd.Env = []string{"PATH=" + m.dir + ":/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/var/lib", "SSL_CERT_FILE=" + trustFile}
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(m.cgroup.Fd())}
	cmd.WaitDelay = time.Second
	return cmd
}

// result is the outcome of a command.
type result struct {
	line, stdout, stderr string
	code                 int
}

func (r result) text() string { return r.stdout + r.stderr }

func (r result) String() string {
	return fmt.Sprintf("`%s` exits with %d:\n%s", r.line, r.code, r.text())
}

func (r result) err() error {
	if r.code != 0 {
		return errors.New(r.String())
	}
	return nil
}

// run runs a line, and kills it if it hangs.
func (m *machine) run(line string) result {
	var stdout, stderr strings.Builder
	cmd := m.command(line)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	m.site.check(cmd.Start())

	defer time.AfterFunc(2*harness.Timeout, func() { _ = cmd.Process.Kill() }).Stop()
	_ = cmd.Wait() // the exit code has the result
	return result{line, stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// must runs a line that has to work.
func (m *machine) must(line string) result {
	m.site.logf("%s# %.150s", m.name, line)
	r := m.run(line)
	m.site.require("the manual's commands work", r.err())
	return r
}

// background starts a program that keeps running.
func (m *machine) background(line string) *peers.Process {
	m.site.logf("%s# %.150s &", m.name, line)
	return peers.Start(m.site.t, m.command("echo on "+m.name+"; exec "+line))
}
