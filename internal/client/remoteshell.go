// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// mayLackBrowser reports whether the user may not see a page that OpenBrowser has opened without an error.
func mayLackBrowser() bool {
	hasScreen := runtime.GOOS != "linux" || os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != ""
	return os.Getenv("SSH_CONNECTION") != "" || !hasScreen && os.Getenv("BROWSER") == ""
}

// adviseRemoteShell says how to sign in with a browser on another computer, which does not reach the listener.
func (cfg *LoginConfig) adviseRemoteShell(ctx context.Context, agent *Agent, started api.LoginStarted, lb *loopback) {
	info, _ := agent.Info(ctx) // without it, the advice is the one that always works
	hasDevice := slices.ContainsFunc(info.Providers, func(p api.ProviderInfo) bool {
		return p.Name == started.Provider && p.Device
	})

	fmt.Fprintf(cfg.Progress, "Waiting up to %s. If your browser is on another computer, ",
		started.ExpiresIn.Duration().Round(time.Second))
	if !hasDevice || cfg.service != "" {
		listener, _ := url.Parse(lb.url()) // the listener has made it
		fmt.Fprintf(cfg.Progress, "first run this on that computer: ssh -N -L %s:%s THIS-HOST\n"+
			"(The --device option isn't available for this sign-in.)\n", listener.Port(), listener.Host)
		return
	}

	host := agent.Named().String()
	command := "curfew login " + shell.Quote(host)
	if cfg.extend {
		command = "curfew extend --agent " + shell.Quote(host)
	} else if cfg.Provider != "" {
		command += " --provider " + shell.Quote(cfg.Provider)
	}
	fmt.Fprintf(cfg.Progress, "press Ctrl-C and run: %s --device\n", command)
}
