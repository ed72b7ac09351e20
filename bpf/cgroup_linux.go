// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// CgroupRoot returns a directory where cgroup2 is mounted. `ip netns exec` hides the host's mount, but process 1 still
// sees it. If there is none, CgroupRoot mounts cgroup2 for this process alone (fsmount(2)): all mounts show the same
// hierarchy.
func CgroupRoot() (string, error) {
	dir, err := mountedCgroup2()
	if !errors.Is(err, errNoCgroup2) {
		return dir, err
	}

	fd, err := detachedCgroup2()
	if err != nil {
		// The cause is not wrapped: that the unit forbids a mount is not what the operator must correct.
		return "", &advisedError{fmt.Errorf("%w, and mounting one failed: %s", errNoCgroup2, err.Error()), hintCgroup2}
	}
	return fmt.Sprintf("/proc/self/fd/%d", fd), nil
}

var errNoCgroup2 = errors.New("no cgroup2 mount found")

// hintCgroup2 suggests no mount, because cgroup2 on top of /sys/fs/cgroup breaks a systemd that uses cgroup v1.
const hintCgroup2 = "boot with the kernel parameter systemd.unified_cgroup_hierarchy=1; " +
	"a container needs the host's /sys/fs/cgroup"

// mountedCgroup2 is CgroupRoot without a mount of its own.
func mountedCgroup2() (string, error) {
	const usual, hybrid = "/sys/fs/cgroup", "/sys/fs/cgroup/unified"
	for _, dir := range []string{usual, hybrid, "/proc/1/root" + usual, "/proc/1/root" + hybrid} {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err == nil && st.Type == unix.CGROUP2_SUPER_MAGIC {
			return dir, nil
		}
	}

	if err := unix.Statfs(usual, new(unix.Statfs_t)); errors.Is(err, os.ErrPermission) {
		return "", hint("inspect "+usual, err)
	}
	return "", errNoCgroup2
}

// detachedCgroup2 stays open for the life of the process.
var detachedCgroup2 = sync.OnceValues(func() (int, error) {
	fs, err := unix.Fsopen("cgroup2", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, os.NewSyscallError("fsopen", err)
	}
	defer func() { _ = unix.Close(fs) }() // the mount does not need it
	if err := unix.FsconfigCreate(fs); err != nil {
		return -1, os.NewSyscallError("fsconfig", err)
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	return fd, os.NewSyscallError("fsmount", err)
})

// CreateCgroup creates the cgroup `curfew-<instance>` below the cgroup of this process, and returns its directory. It
// takes over an existing cgroup if that is empty.
func CreateCgroup(instance string) (string, error) {
	dir, err := CgroupOf(instance)
	if err != nil {
		return "", err
	}
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return "", hint("create cgroup", err)
	}
	pids, err := cgroupPids(dir)
	if err != nil {
		return "", err
	}
	if len(pids) != 0 {
		return "", fmt.Errorf("cgroup %s still has processes: %v", dir, pids)
	}
	_ = setFrozen(dir, false) // "curfew kill --local" leaves it frozen if it is killed itself
	return dir, nil
}

// OwnCgroup returns the directory of this process's cgroup, below CgroupRoot.
func OwnCgroup() (string, error) { return ownCgroup() }

// ownCgroup returns the directory of this process's cgroup. A container can have a cgroup namespace of its own and still
// see the cgroups of the host, as in Kubernetes. Then /proc/self/cgroup is no path below the mount, and ownCgroup looks
// for this process in all cgroups.
func ownCgroup() (string, error) {
	root, err := CgroupRoot()
	if err != nil {
		return "", err
	}
	path, err := cgroupPath()
	if err != nil {
		return "", err
	}
	hasSelf := func(dir string) bool {
		pids, err := cgroupPids(dir)
		return err == nil && slices.Contains(pids, os.Getpid())
	}
	if dir := filepath.Join(root, path); hasSelf(dir) {
		return dir, nil
	}
	dir, err := findCgroup(root, hasSelf)
	if err == nil && dir == "" {
		err = fmt.Errorf("this process's cgroup is not under %s (hint: mount the host's /sys/fs/cgroup at that path)", root)
	}
	return dir, err
}

// cgroupPath returns the path of this process's cgroup, as its cgroup namespace shows it.
func cgroupPath() (string, error) {
	list, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", fmt.Errorf("own cgroup: %w", err)
	}
	for line := range strings.Lines(string(list)) {
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			return strings.TrimSpace(path), nil
		}
	}
	return "", errors.New("own cgroup: no cgroup2 line in /proc/self/cgroup")
}

// findCgroup returns the first directory below root for which match returns true, or "".
func findCgroup(root string, match func(dir string) bool) (string, error) {
	found := ""
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return nil // it was removed meanwhile
		}
		if match(path) {
			found = path
			return fs.SkipAll
		}
		return nil
	})
	return found, err
}

// CgroupID returns the kernel's identifier of a cgroup: the inode number of its directory.
func CgroupID(dir string) (uint64, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return 0, fmt.Errorf("cgroup %s: %w", dir, err)
	}
	return st.Ino, nil
}

// cgroupPids lists the processes in a cgroup. Each process outside the caller's PID namespace appears as 0.
func cgroupPids(dir string) ([]int, error) {
	b, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return nil, fmt.Errorf("list cgroup processes: %w", err)
	}
	var pids []int
	for f := range strings.FieldsSeq(string(b)) {
		pid, err := strconv.Atoi(f)
		if err != nil {
			return nil, fmt.Errorf("list cgroup processes: %w", err)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// RemoveCgroup removes an empty cgroup. Its BPF programs stay until the last socket that was created in it is gone.
func RemoveCgroup(dir string) error {
	deadline := time.Now().Add(2 * time.Second)
	for {
		err := os.Remove(dir)
		if err == nil || errors.Is(err, os.ErrNotExist) {
			return nil
		}
		// A process that has just exited can still be in it for a moment.
		if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return fmt.Errorf("remove cgroup: %w", err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}
