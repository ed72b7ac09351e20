// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const tasksPlay = `
- hosts: all
  gather_facts: false
  vars: {ansible_connection: local, ansible_python_interpreter: /usr/bin/python3, curfew_package: curfew.deb}
  tasks: [{ansible.builtin.import_role: {name: curfew, tasks_from: %s}}]
`

// emptyHost hides the packages of this host.
const emptyHost = `
set -e
for dir in /var/lib /var/cache /var/log /etc/dpkg /etc/apt/apt.conf.d; do mount -t tmpfs none $dir; done
mkdir -p /var/lib/dpkg/info /var/lib/dpkg/updates /var/lib/apt/lists/partial /var/cache/apt/archives/partial
touch /var/lib/dpkg/status
`

// playOnEmptyHost runs a script in a mount namespace. Its play.yml has some tasks of the role.
func (c *controller) playOnEmptyHost(tasks, script string) string {
	kit.Need(c.t, kit.Mounts)
	c.write("play.yml", fmt.Sprintf(tasksPlay, tasks))
	return c.run("unshare", "--mount", "sh", "-c", emptyHost+script)
}

func TestAnsibleRoleWaitsForDpkg(t *testing.T) {
	kit.Long(t)
	c := newController(t)
	c.write("package/DEBIAN/control", "Package: curfew\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n")

	// This holds the lock until Ansible has failed once.
	c.write("busy.py", `
import fcntl, subprocess
lock = open("/var/lib/dpkg/lock-frontend", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
for line in subprocess.Popen(["ansible-playbook", "-i", "host,", "play.yml"], stdout=subprocess.PIPE, text=True).stdout:
    print(line, end="")
    if "RETRYING" in line:
        lock.close()
`)

	out := c.playOnEmptyHost("install", `
dpkg-deb --build package curfew.deb
PYTHONUNBUFFERED=1 python3 busy.py
dpkg --status curfew`)
	if !strings.Contains(out, "RETRYING") || !strings.Contains(out, "install ok installed") {
		t.Error(out)
	}
}

func TestAnsibleRoleNoticesALaterRPM(t *testing.T) {
	kit.Long(t)
	c := newController(t)
	c.write("curfew.spec", "Name: curfew\nVersion: %{number}\nRelease: 1\nSummary: none\nLicense: none\nBuildArch: noarch\n"+
		"%description\n%files\n")

	out := c.playOnEmptyHost("check_rpm", `
for number in 1 2; do rpmbuild --quiet -bb --define "number $number" curfew.spec; done
rpm --install --force-debian rpmbuild/RPMS/noarch/curfew-2-1.noarch.rpm
mkdir /var/cache/curfew
for number in 2 1; do
	cp rpmbuild/RPMS/noarch/curfew-$number-1.noarch.rpm /var/cache/curfew/curfew.rpm
	ansible-playbook -i host, play.yml && echo "accepted $number"
done`)
	if !strings.Contains(out, "accepted 2") || !strings.Contains(out, "A newer version is already installed: 2-1") {
		t.Error(out)
	}
}
