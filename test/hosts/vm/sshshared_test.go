// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

// sparing returns the service with the setting spare_shared.
func (s sshService) sparing() sshService {
	s.processes += ", spare_shared: true"
	return s
}

// inRootFS ends the options of "podman run". The containers have only BusyBox.
const inRootFS = " --rootfs /srv/rootfs "

// runWeb starts a container without root, which executes a program for each client.
const runWeb = "podman run --detach --name web --network host --user 33 --stop-timeout 0" + inRootFS +
	"nc -ll -p 7080 -e echo served"

// prepareSharedHost starts the container web, and makes the network apps and an entry in fstab for /srv/data.
func prepareSharedHost(t *testing.T) {
	t.Helper()
	t.Cleanup(func() {
		_, _ = run("sh", "-c", `podman rm --all --force --time 0; podman network rm apps; pkill aardvark-dns
			umount --lazy /srv/data; rmdir /srv/data; rm -rf /srv/rootfs /srv/export /run/containers/networks/aardvark-dns`)
	})
	writeFile(t, "/etc/fstab", "root@127.0.0.1:/srv/export /srv/data fuse.sshfs "+
		"noauto,IdentityFile=/root/mount.key,StrictHostKeyChecking=no 0 0\n", 0o644)

	must(t, "sh", "-ec", `mkdir -p /srv/data /srv/export /srv/rootfs/bin
		echo shared >/srv/export/file
		cp /bin/busybox /srv/rootfs/bin/
		chroot /srv/rootfs /bin/busybox --install -s /bin
		[ -e /root/mount.key ] || ssh-keygen -q -t ecdsa -N '' -f /root/mount.key
		cat /root/mount.key.pub >>/root/.ssh/authorized_keys2
		podman network create apps
		`+runWeb)
}

// workingServices tries what other people depend on.
func workingServices() (working []string) {
	for _, service := range []struct{ name, command, answer string }{
		{"container", "sleep 2 | busybox nc 127.0.0.1 7080", "served"},
		{"names", "podman exec untouched nslookup -type=a untouched.dns.podman", "Name:"},
		{"mount", "date >/srv/data/written && cat /srv/data/file", "shared"},
	} {
		if out, _ := run("sh", "-c", service.command); strings.Contains(out, service.answer) {
			working = append(working, service.name)
		}
	}
	return working
}

func awaitServices(t *testing.T) {
	t.Helper()
	eventually(t, "the shared services", func() error {
		if working := workingServices(); len(working) != 3 {
			return fmt.Errorf("only these work: %v", working)
		}
		return nil
	})
}

// administer does an administrator's work through the agent, and leaves the job nohup.
func administer(t *testing.T, name string, service sshService) *host {
	t.Helper()
	h := newHostWith(t, service)
	prepareSharedHost(t)

	h.login(newPerson(t, name, time.Hour), service).run(`sudo podman restart web
		sudo podman run --detach --network apps` + inRootFS + `sleep 3000
		sudo mount /srv/data >/dev/null 2>&1
		sudo sh -c 'cd /srv/data; nohup job nohup >/dev/null 2>&1 &'`)
	h.awaitJobs("nohup")

	must(t, "sh", "-c", "podman run --detach --name untouched --network apps"+inRootFS+"sleep 3000")
	awaitServices(t)
	return h
}

func mustPointOut(t *testing.T, what string, list []api.Process) {
	t.Helper()
	var got []string
	for _, p := range list {
		if p.Shared != "" {
			got = append(got, p.Shared+" "+p.Program)
		}
	}
	slices.Sort(got)
	got = slices.Compact(got)

	want := []string{"mount mount.fuse.sshf", "mount ssh",
		"system-scope aardvark-dns", "system-scope conmon", "system-scope nc", "system-scope sleep"}
	if !slices.Equal(got, want) {
		t.Errorf("%s points out %q, want %q", what, got, want)
	}
}

func TestProcessesThatOthersShareArePointedOut(t *testing.T) {
	h := administer(t, "ada", systemSSH)
	web := must(t, "podman", "ps", "--quiet", "--filter", "name=web")
	if out := must(t, "curfew", "kill", "--subject", "ada", "--dry-run"); !strings.Contains(out, web+"]") {
		t.Errorf("the dry run does not name the container %s:\n%s", web, out)
	}
	mustPointOut(t, "the dry run", kill(t, "--subject", "ada", "--dry-run").ProcessList)

	result := kill(t, "--subject", "ada")
	mustPointOut(t, "the report", result.ProcessList)
	if p := h.mustList(result.ProcessList, "nohup"); p.Shared != "" {
		t.Errorf("sudo nohup counts as shared: %+v", p)
	}

	h.mustBeGone("nohup")
	if working := workingServices(); len(working) > 0 {
		t.Errorf("without the setting, these have survived: %v", working)
	}

	// The steps of docs/guides/ssh.md.
	must(t, "sh", "-c", `podman stop web; podman start web || { podman rm --force web; `+runWeb+`; }
		podman network reload --all
		umount --lazy /srv/data; mount /srv/data >/dev/null 2>&1`)
	awaitServices(t)
}

func TestProcessesThatOthersShareAreSpared(t *testing.T) {
	h := administer(t, "bea", systemSSH.sparing())
	mustPointOut(t, "the dry run", kill(t, "--subject", "bea", "--dry-run").Survivors.Spared)
	mustPointOut(t, "a local dry run", kill(t, "--subject", "bea", "--dry-run", "--local").Survivors.Spared)

	result := kill(t, "--subject", "bea")
	mustPointOut(t, "the report", result.Survivors.Spared)
	if !result.Verdict.Has(api.ProblemProcessesSpared) {
		t.Errorf("no warning: %+v", result.Verdict)
	}
	h.mustBeGone("nohup")
	awaitServices(t)

	useServices(t, systemSSH)
	must(t, "curfew", "upgrade")
	kill(t, "--subject", "bea", "--local")
	awaitServices(t)

	useServices(t, systemSSH.sparing())
	t.Log(must(t, "curfew", "kill", "--local", "--all"))
	if working := workingServices(); len(working) > 0 {
		t.Errorf("these have survived the local kill of all: %v", working)
	}
	eventually(t, "a new proxy process", func() error {
		_, err := run("curfew", "sessions", "list")
		return err
	})
}

func TestProcessesOfAUserWithoutRootAreNotSpared(t *testing.T) {
	h := newHostWith(t, systemSSH.sparing())
	kit.Check(t, os.Remove("/etc/sudoers.d/"+account))
	t.Cleanup(func() { _, _ = run("umount", "--lazy", "/home/"+account+"/mnt") })

	h.login(newPerson(t, "eve", time.Hour), systemSSH).run(`mkdir -p mnt rootfs
		cp /bin/busybox rootfs/
		podman run --detach --network none --pidfile ` + jobDir + `/container.pid --conmon-pidfile ` + jobDir +
		`/conmon.pid --rootfs $PWD/rootfs /busybox sleep 3000
		away systemd-run --user --scope --slice=system.slice job scope
		printf '#!/bin/sh\nexec job helper /usr/lib/openssh/sftp-server' >server
		chmod +x server
		away job mount sshfs -f -o ssh_command=$PWD/server host:/etc mnt
		timeout 60 sh -c 'until [ -e mnt/hostname ]; do sleep 0.5; done'`)
	jobs := []string{"container", "conmon", "scope", "mount", "helper"}
	h.awaitJobs(jobs...)

	if got := kill(t, "--subject", "eve"); got.Processes.Spared+got.Processes.Shared > 0 {
		t.Errorf("%+v", got)
	}
	h.mustBeGone(jobs...)
}

// Without PAM, a login stays in the cgroup of sshd.
func TestProcessesUnderSudoAreNotSparedInTheSystemSlice(t *testing.T) {
	h := newHostWith(t, byHandSSH.sparing())
	must(t, "away", "systemd-run", "--scope", "job", "sshd", "/usr/sbin/sshd", "-D", "-p23", "-oUsePAM=no", "-oPidFile=none")
	dial(t, byHandSSH.sshdPort)

	h.login(newPerson(t, "sam", time.Hour), byHandSSH).run("sudo away job nohup")
	h.awaitJobs("nohup")
	if cgroup := must(t, "cat", fmt.Sprintf("/proc/%d/cgroup", h.pid("nohup"))); !strings.Contains(cgroup, "/system.slice/") {
		t.Fatalf("the job is in %s", cgroup)
	}

	kill(t, "--subject", "sam")
	h.mustBeGone("nohup")
}

// playDaemon starts the job child. When the test says so, two threads that exist already start a job each.
func playDaemon() {
	var locked sync.WaitGroup
	for _, name := range []string{"first", "second"} {
		locked.Add(1)
		go func() {
			runtime.LockOSThread()
			locked.Done()
			_, _ = run("await", "go") // the test misses the job after an error
			_, _ = run("job", name)
		}()
	}

	locked.Wait()
	_, _ = run("job", "child")
}

func TestProcessesThatRunAreRescued(t *testing.T) {
	h := newHostWith(t, systemSSH)
	l := h.login(newPerson(t, "ron", time.Hour), systemSSH)
	l.run("sudo away job daemon /root/vm.test daemon\naway job other")
	h.awaitJobs("daemon", "child", "other")

	prepareSharedHost(t)
	l.run("sudo mount /srv/data >/dev/null 2>&1")
	must(t, "curfew", "keep", "--pid", must(t, "pgrep", "mount.fuse"))
	pid := strconv.Itoa(h.pid("daemon"))

	if out, err := l.try(fmt.Sprint("curfew keep --pid ", h.pid("other"))); err == nil {
		t.Errorf("keep works without root: %s", out)
	}
	if out := must(t, "curfew", "keep", "--pid", pid); !strings.HasPrefix(out, "kept vm.test, PID "+pid) {
		t.Errorf("keep says: %s", out)
	}

	kill(t, "--subject", "ron")
	h.mustBeGone("other")
	must(t, "cat", "/srv/data/file")
	h.create("go")
	h.awaitJobs("daemon", "child", "first", "second")

	trail := must(t, "curfew", "audit", "--action", api.AuditKeep, "--subject", "ron")
	if !strings.Contains(trail, "PID "+pid) {
		t.Errorf("the trail does not name the process:\n%s", trail)
	}
}
