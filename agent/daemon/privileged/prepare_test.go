// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// Root must not give away a file to which the proxy's user has linked the mark.
func TestMarkIsNoLink(t *testing.T) {
	for name, link := range map[string]func(old, new string) error{"symbolic": os.Symlink, "hard": os.Link} {
		dir := t.TempDir()
		target, mark := filepath.Join(dir, "shadow"), settings.MarkPath(filepath.Join(dir, "state"))
		if err := os.WriteFile(target, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := link(target, mark); err != nil {
			t.Fatal(err)
		}
		refusal := giveFile(mark, 12345, 12345)
		info, err := os.Stat(target)
		if err != nil {
			t.Fatal(err)
		}
		if owner := info.Sys().(*syscall.Stat_t).Uid; refusal == nil || owner == 12345 {
			t.Errorf("%s link: %v, and the target belongs to %d", name, refusal, owner)
		}
	}
}
