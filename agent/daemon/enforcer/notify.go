// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// watchdogInterval returns the time between two notifications that the service manager expects, or 0 if it expects none.
func watchdogInterval() time.Duration {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil || os.Getenv("NOTIFY_SOCKET") == "" {
		return 0
	}
	return timeout / 2
}

// notifyManager sends a state to the service manager, if there is one (sd_notify(3)).
func notifyManager(state string) error {
	_, err := daemon.SdNotify(false, state)
	return err
}

// reloading returns the state that announces a reload.
func reloading() string { return daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec() }
