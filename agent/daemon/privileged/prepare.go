// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/firstrelease"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// prepare reads the configuration, and makes the directories that it names.
func prepare(o Options) (c *config.Config, uid, gid uint32, err error) {
	if c, err = LoadConfig(o.ConfigPath, nil); err != nil {
		return nil, 0, 0, err
	}
	if o.Join != "" && !c.Cluster.Enabled() {
		return nil, 0, 0, &api.Error{Code: api.CodeBadRequest, Message: "--join: the configuration has no cluster address",
			Hint: "add a line such as cluster: {listen: 0.0.0.0:7946}"}
	}
	if uid, gid, err = config.LookupUser(c.User); err != nil {
		return nil, 0, 0, err
	}
	if withoutRoot(c, uid) {
		gid = uint32(os.Getegid()) // only root could change it
		o.Log.Warn("both processes run as the same user: only the sandbox protects that user's files from the proxy process")
	}
	if filepath.Clean(c.State) == config.Default().State {
		if err := firstrelease.MoveState(config.Default().State, int(uid), int(gid), o.Log); err != nil {
			return nil, 0, 0, err
		}
	}
	if err := prepareDirs(c, uid, gid); err != nil {
		return nil, 0, 0, explainPermission(err)
	}
	prepareMark(c.State, uid, gid, o.Log)
	if _, err := rundir.Read(c.Run); errors.Is(err, atomicfile.ErrNewer) { // before the socket is made there
		return nil, 0, 0, err
	}
	return c, uid, gid, nil
}

// withoutRoot reports whether both processes run as one ordinary user. uid is that of c.User, which is never root.
func withoutRoot(c *config.Config, uid uint32) bool {
	return c.Enforcement == config.EnforceUserspace && int(uid) == os.Geteuid()
}

// explainPermission adds a hint to an error that only an ordinary user gets.
func explainPermission(err error) error {
	if !errors.Is(err, os.ErrPermission) || os.Geteuid() == 0 {
		return err
	}

	hint := fmt.Sprintf("run the agent as root; to try it without kernel enforcement, set enforcement: "+
		"userspace and user: %d, and set state and run to directories that you own", os.Geteuid())
	return &api.Error{Message: err.Error(), Cause: err, Hint: hint}
}

// instance returns the name of the agent's pins and cgroup: its configured name, with the characters that they may have.
func instance(c *config.Config) string {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-' {
			return r
		}
		return '-'
	}, strings.ToLower(c.Name))
	return name[:min(len(name), 64)]
}

// prepareDirs makes the run directory, and the state directory for the proxy's user. Missing directories above the state directory
// and the audit trail belong to root, and the proxy's user can pass through them.
func prepareDirs(c *config.Config, uid, gid uint32) error {
	if err := makeDirs(filepath.Dir(filepath.Clean(c.State)), 0o711); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if err := os.MkdirAll(c.State, 0o700); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if err := os.Chown(c.State, int(uid), int(gid)); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if err := makeDirs(c.Run, 0o755); err != nil {
		return fmt.Errorf("run directory: %w", err)
	}
	if err := makeDirs(filepath.Dir(filepath.Clean(c.Audit.Dir)), 0o711); err != nil {
		return fmt.Errorf("audit log: %w", explainReadOnlyTrail(err))
	}
	return nil
}

// explainReadOnlyTrail adds a hint to the error for an audit trail outside of what systemd lets the service write.
func explainReadOnlyTrail(err error) error {
	if !errors.Is(err, syscall.EROFS) {
		return err
	}

	return fmt.Errorf("%w; the service can only write to /var/lib/curfew: if the configuration has state: "+
		"/var/lib/curfew, delete that line; otherwise, create the directory and add it to ReadWritePaths= with: "+
		"systemctl edit curfew", err)
}

// makeDirs is os.MkdirAll, except that new directories get their mode whatever the umask is.
func makeDirs(path string, mode os.FileMode) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		return os.MkdirAll(path, mode) // it says what is in the way
	}

	if err := makeDirs(filepath.Dir(path), mode); err != nil {
		return err
	}
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	return os.Chmod(path, mode)
}

// prepareMark makes the mark, and gives it to the proxy's user, who cannot make files there. It needs root. Without a mark
// the agent works, but does not notice a restored backup.
func prepareMark(state string, uid, gid uint32, log *slog.Logger) {
	if err := giveFile(settings.MarkPath(state), uid, gid); err != nil {
		log.Warn("the agent won't detect if the state directory is restored from a backup: "+
			"see docs/guides/recovery.md", "error", err)
	}
}

// giveFile makes a file if necessary, and gives it to a user. It follows no link, because that user may have made one.
func giveFile(path string, uid, gid uint32) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // nothing is written
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Sys().(*syscall.Stat_t).Nlink > 1 {
		return fmt.Errorf("%s is not a regular file: remove it", path)
	}
	return f.Chown(int(uid), int(gid))
}
