// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package agent starts the two processes of Curfew, wires their parts and reloads them. It is the only package that knows all parts.
//
//	agent.go          Run: the privileged process, which enforces and starts the other one
//	proxyprocess.go   RunProxy: the unprivileged process, which talks to the network
//	parts.go          the parts of that process, in the order in which they are made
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
	"github.com/curfew-proxy/curfew/bpf"
)

// drainMargin is the time between the end of the drain timeout and the kill of the proxy process.
const drainMargin = 5 * time.Second

// Options of Run.
type Options struct {
	ConfigPath string
	// ProxyArgs start RunProxy when given to this program.
	ProxyArgs []string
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
	c, err := LoadConfig(o.ConfigPath)
	if err != nil {
		return err
	}
	if o.Join != "" && !c.Cluster.Enabled() {
		return &api.Error{Code: api.CodeBadRequest, Message: "--join: the configuration has no cluster address",
			Hint: "add a line such as cluster: {listen: 0.0.0.0:7946}"}
	}
	uid, gid, err := config.LookupUser(c.User)
	if err != nil {
		return err
	}
	if filepath.Clean(c.State) == config.Default().State {
		if err := legacy.MoveState(config.Default().State, int(uid), int(gid), o.Log); err != nil {
			return err
		}
	}
	if err := prepareDirs(c, uid, gid); err != nil {
		return err
	}
	prepareMark(c.State, uid, gid, o.Log)
	if _, err := rundir.Read(c.Run); errors.Is(err, atomicfile.ErrNewer) { // before the socket is made there
		return err
	}
	socket, err := rundir.ListenControl(c.ControlSocket)
	if err != nil {
		return err
	}
	defer socket.Close()
	claim, err := claimRunDir(c, o.ConfigPath)
	if err != nil {
		return err
	}
	defer claim.Close()
	defer rundir.Remove(c.Run)
	writer, err := openTrail(c.Audit, int(gid))
	if err != nil {
		return err
	}
	records, stopTrail, err := startTrail(ctx, writer, o.Log)
	if err != nil {
		return err
	}
	defer stopTrail()
	loader := &settingsLoader{options: o, initial: c, trail: writer}
	supervisor, err := enforcer.New(enforcer.Config{
		BPF:  bpf.Config{Instance: instance(c)},
		Args: o.ProxyArgs, UID: uid, GID: gid,
		Load:         loader.load,
		OnReload:     loader.recordReload,
		Control:      socket.Listener,
		Records:      records,
		DrainTimeout: c.Limits.DrainTimeout + drainMargin,
		Userspace:    c.Enforcement == config.EnforceUserspace,
		Log:          o.Log,
	})
	if err != nil {
		return err
	}
	return supervisor.RunWithSignals(ctx, signals)
}

// claimRunDir locks the run directory for this process, and writes there what other commands need to know about the agent.
func claimRunDir(c *config.Config, configPath string) (lock *os.File, err error) {
	if configPath, err = filepath.Abs(configPath); err != nil {
		return nil, err
	}
	return rundir.Claim(c.Run, rundir.Info{Instance: instance(c), Config: configPath, State: c.State, PID: os.Getpid(),
		Socket: c.ControlSocket, Audit: c.Audit.Dir})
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
