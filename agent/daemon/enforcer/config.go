// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
)

// Config configures a Supervisor. Args and the timeouts are optional.
type Config struct {
	BPF bpf.Config

	Args []string // of this program, to start it as the proxy process
	// Load reads the settings of the proxy process: before the first start, and for each reload. A restarted proxy process gets
	// the last settings that a proxy process has accepted.
	Load func() (Settings, error)
	// Refresh is called every two seconds with the settings in use, but not during a reload or an upgrade. It returns
	// new Settings.Content for the proxy process, or nil. The pointer stays the same until other settings are in use.
	// Refresh must not change its argument.
	Refresh func(*Settings) []byte
	// OnReload is called after each reload.
	OnReload func(ReloadResult)
	// UID and GID are the unprivileged user of the proxy process.
	UID, GID uint32
	// Control and Records are passed to the proxy process: the control socket, and a connection for audit records. The caller must keep
	// them open. They cannot be TCP listeners, because the gate does not see sockets that were created outside the gated cgroup.
	Control, Records *os.File

	// HangTimeout is the time without heartbeats until the proxy process is killed and started again; default: 10 s.
	// The kernel kills it after 12 s in any case: see Client.Run.
	HangTimeout   time.Duration
	DrainTimeout  time.Duration // for the proxy process to finish when the agent stops; default: 30 s
	ReloadTimeout time.Duration // for the proxy process to answer new settings; default: 30 s

	// Upgrades lets SIGUSR2 replace the program. It is optional.
	Upgrades *Upgrades

	// Userspace runs the proxy process without enforcement in the kernel: no BPF, no cgroup, no kills.
	Userspace bool

	Log *slog.Logger
}

// readyTimeout is how long a new proxy process may take until it is ready. It may have to load a million sessions.
// By default, systemd waits for 90 seconds.
const readyTimeout = 80 * time.Second

// keepsUser reports whether the proxy process runs with the user and the groups of the enforcer, which needs no
// privilege. An enforcer that works in the kernel has privileges, and never shares them.
func (c *Config) keepsUser() bool { return c.Userspace && int(c.UID) == os.Geteuid() }

func (c *Config) validate() error {
	joinsRootGroup := c.GID == 0 && !c.keepsUser()
	if c.UID == 0 || joinsRootGroup {
		return errors.New("the proxy must not run as root: set a user and a group")
	}
	if c.Load == nil || c.Control == nil || c.Records == nil || c.Log == nil {
		return errors.New("enforcer: Load, Control, Records, and Log are required")
	}
	c.HangTimeout = cmp.Or(c.HangTimeout, 10*time.Second)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 30*time.Second)
	c.ReloadTimeout = cmp.Or(c.ReloadTimeout, 30*time.Second)
	return c.BPF.Validate()
}
