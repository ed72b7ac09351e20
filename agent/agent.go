// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package agent starts the two processes of Curfew, wires their parts and reloads them. It is the only package that knows all parts.
//
//	agent.go          Run: the privileged process, which enforces and starts the other one
//	privileged.go     what that process holds
//	upgrade.go        how it tries a new program; replace.go: how it executes it
//	proxyprocess.go   RunProxy: the unprivileged process, which talks to the network
//	parts.go          the parts of that process, in the order in which they are made
//	listeners.go      what it listens on; run.go: its goroutines
//	handover.go       how it leaves its sessions to a new one; takeover.go: that one's side
//	runtimeconfig.go  what the first process tells the second
//	translate.go      the configuration in the words of each part
//	reload.go         a new configuration for running parts
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/atomicfile"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/enforcer"
	"github.com/curfew-proxy/curfew/agent/internal/legacy"
	"github.com/curfew-proxy/curfew/agent/jose"
	"github.com/curfew-proxy/curfew/agent/memory"
	"github.com/curfew-proxy/curfew/agent/rundir"
)

// drainMargin is the time between the end of the drain timeout and the kill of the proxy process.
const drainMargin = 5 * time.Second

// Options of Run.
type Options struct {
	ConfigPath string
	// ProxyArgs start RunProxy when given to this program.
	ProxyArgs []string
	// CheckArgs start CheckUpgrade when given to a later version of this program. Without them there are no upgrades.
	CheckArgs []string
	// Interrupted is closed if a signal to stop has come before Run. It may be nil.
	Interrupted <-chan struct{}
	// Join is the token of a cluster to join; empty: none.
	Join string
	Log  *slog.Logger
}

// LoadConfig reads and checks a configuration file; its error lists every mistake with its place.
func LoadConfig(path string) (*config.Config, error) { return loadConfig(path, nil) }

func loadConfig(path string, warn func(*config.Problem)) (*config.Config, error) {
	return config.Load(path, config.Hooks{
		Warn:          warn,
		Compile:       func(expr string) error { _, err := authz.Compile(expr); return err },
		CompileWeb:    func(expr string) error { _, err := authz.CompileWeb(expr); return err },
		CompileClaims: func(expr string) error { _, err := authz.CompileClaims(expr); return err },
		CheckKeys:     func(jwks []byte) error { _, err := jose.NewFixedKeySet(jwks); return err },
		LookupUser:    config.LookupUser,
	})
}

// Run is the privileged process. It returns after ctx is done, or a signal to stop, when everything is removed from the kernel. It
// returns an error if the agent cannot start, or leaves something behind.
func Run(ctx context.Context, o Options) error {
	signals := enforcer.Signals() // before curfew reload can find this process
	select {
	case <-o.Interrupted:
		if len(signals) == 0 {
			signals <- syscall.SIGTERM
		}
	default:
	}
	var e *privileged
	var err error
	if Resuming() {
		e, err = resume(o)
	} else {
		e, err = start(o)
	}
	if err != nil {
		return err
	}
	defer e.close()
	err = e.supervisor.RunWithSignals(ctx, signals)
	if r, ok := errors.AsType[*enforcer.Replacement](err); ok {
		return e.replace(r)
	}
	return err
}

// prepare reads the configuration, and makes the directories that it names.
func prepare(o Options) (c *config.Config, uid, gid uint32, err error) {
	if c, err = LoadConfig(o.ConfigPath); err != nil {
		return nil, 0, 0, err
	}
	if o.Join != "" && !c.Cluster.Enabled() {
		return nil, 0, 0, &api.Error{Code: api.CodeBadRequest, Message: "--join: the configuration has no cluster address",
			Hint: "add a line such as cluster: {listen: 0.0.0.0:7946}"}
	}
	if uid, gid, err = config.LookupUser(c.User); err != nil {
		return nil, 0, 0, err
	}
	if filepath.Clean(c.State) == config.Default().State {
		if err := legacy.MoveState(config.Default().State, int(uid), int(gid), o.Log); err != nil {
			return nil, 0, 0, err
		}
	}
	if err := prepareDirs(c, uid, gid); err != nil {
		return nil, 0, 0, err
	}
	prepareMark(c.State, uid, gid, o.Log)
	if _, err := rundir.Read(c.Run); errors.Is(err, atomicfile.ErrNewer) { // before the socket is made there
		return nil, 0, 0, err
	}
	return c, uid, gid, nil
}

// proxyEnv returns the environment of the proxy process: the variables that the Go runtime, TLS and HTTP clients read.
func proxyEnv(hasTokens bool) []string {
	env := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	debug := os.Getenv("GODEBUG")
	if hasTokens {
		debug = strings.TrimPrefix(debug+","+memory.Settings, ",")
	}
	if debug != "" {
		env = append(env, "GODEBUG="+debug)
	}
	for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOTRACEBACK", "TZ",
		"SSL_CERT_FILE", "SSL_CERT_DIR", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy",
		"NO_PROXY", "no_proxy", wallOffsetEnv} {
		if v, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+v)
		}
	}
	return env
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
// belong to root, and the proxy's user can pass through them.
func prepareDirs(c *config.Config, uid, gid uint32) error {
	above := filepath.Dir(c.State)
	if _, err := os.Stat(above); errors.Is(err, os.ErrNotExist) {
		if err := errors.Join(os.MkdirAll(above, 0o711), os.Chmod(above, 0o711)); err != nil { // whatever the umask is
			return fmt.Errorf("state directory: %w", err)
		}
	}
	if err := os.MkdirAll(c.State, 0o700); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if err := os.Chown(c.State, int(uid), int(gid)); err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if err := os.MkdirAll(c.Run, 0o755); err != nil {
		return fmt.Errorf("run directory: %w", err)
	}
	return nil
}
