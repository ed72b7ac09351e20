// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package bpffs finds and mounts the file system where BPF objects are pinned. It's unaware of the objects themselves.
package bpffs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// Path is where the file system is usually mounted.
const Path = "/sys/fs/bpf"

// Find returns where the BPF file system is mounted. `ip netns exec` hides it behind a new /sys, but process 1 still
// sees it. Find looks first at the mounts that the given processes see.
func Find(pids ...int) (string, error) {
	dirs := []string{Path, "/proc/1/root" + Path}
	for _, pid := range pids {
		dirs = append([]string{fmt.Sprintf("/proc/%d/root%s", pid, Path)}, dirs...)
	}
	for _, dir := range dirs {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err == nil && st.Type == unix.BPF_FS_MAGIC {
			return dir, nil
		}
	}

	if err := unix.Statfs(Path, new(unix.Statfs_t)); errors.Is(err, os.ErrPermission) {
		return "", fmt.Errorf("inspect %s: %w", Path, err)
	}
	return "", fmt.Errorf("no bpffs at %s: %w", Path, os.ErrNotExist)
}

// Need returns where the BPF file system is mounted, and mounts it if necessary. A lock keeps two agents from mounting
// it twice, which would hide the pins of one of them.
func Need() (string, error) {
	lock, err := os.Open(filepath.Dir(Path))
	if err != nil {
		return "", fmt.Errorf("mount bpffs: %w (hint: mount sysfs)", err)
	}
	defer lock.Close() // releases the lock
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("mount bpffs: lock: %w", err)
	}
	if dir, err := Find(); !errors.Is(err, os.ErrNotExist) {
		return dir, err
	}
	if err := unix.Mount("bpf", Path, "bpf", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=700"); err != nil {
		return "", fmt.Errorf("mount bpffs: %w (hint: mount -t bpf bpf %s; a container needs the host's mount)", err, Path)
	}
	return Path, nil
}

// LoadIter opens a pinned iterator.
func LoadIter(path string) (*link.Iter, error) {
	l, err := link.LoadPinnedLink(path, nil)
	if err != nil {
		return nil, err
	}

	it, ok := l.(*link.Iter)
	if !ok {
		return nil, errors.Join(fmt.Errorf("%s is a %T, not an iterator", path, l), l.Close())
	}
	return it, nil
}
