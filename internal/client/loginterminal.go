// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// loginFailedFile is written when a sign-in of OpenTunnelAtTerminal has not helped. For loginPause, no other one opens.
const (
	loginFailedFile = "login.failed"
	loginPause      = 5 * time.Second
)

// OpenTunnelAtTerminal is OpenTunnel for a command that ssh runs before its ProxyCommand. A person at a terminal signs
// in if the service needs that, and login is set. If the sign-in fails, the log says why, and the ProxyCommand
// opens no second one.
func OpenTunnelAtTerminal(ctx context.Context, agent *Agent, service string, login bool) (*Tunnel, error) {
	t, refusal := OpenTunnel(ctx, agent, service, io.Discard)
	if refusal == nil || !login {
		return t, refusal
	}
	return ReopenTunnelAtTerminal(ctx, agent, service, refusal)
}

// ReopenTunnelAtTerminal is the rest of OpenTunnelAtTerminal, after OpenTunnel has returned a refusal.
func ReopenTunnelAtTerminal(ctx context.Context, agent *Agent, service string, refusal error) (*Tunnel, error) {
	var t *Tunnel
	err := loginAtTerminal(ctx, StdioConfig{Agent: agent, Service: service}, refusal)
	switch err {
	case refusal:
		return nil, refusal
	case nil:
		t, err = OpenTunnel(ctx, agent, service, io.Discard)
	default:
		fmt.Fprintf(agent.log, "curfew: %s\n", clean(describe(err)))
	}
	if err != nil && ctx.Err() == nil {
		_ = agent.Store.write(loginFailedFile, nil) // at worst, a second sign-in opens
	}
	return t, err
}

// loginAtTerminal signs the user in if that helps against a refusal, and if somebody can see it. Otherwise it returns
// the refusal. It writes to the terminal itself, because ssh can hide standard error.
func loginAtTerminal(ctx context.Context, cfg StdioConfig, refusal error) error {
	if !loginHelps(cfg.Agent.Store, refusal) || !InForeground() {
		return refusal
	}
	terminal, err := os.OpenFile(terminalPath, os.O_WRONLY, 0)
	if err != nil {
		return refusal
	}
	defer terminal.Close()

	// Ansible starts many ssh at once. One signs in, because each further sign-in would end the one before.
	for waited := false; ctx.Err() == nil; waited = true {
		unlock, err := lockFile(cfg.Agent.Store.Path("login.lock"))
		if errors.Is(err, ErrUp) {
			time.Sleep(100 * time.Millisecond)
			continue
		} else if err != nil {
			return refusal
		}
		if !waited {
			fmt.Fprintf(terminal, "curfew: %s\n", clean(refusal.Error()))
			err = loginInPassing(ctx, cfg, terminal)
		}
		unlock()
		return err
	}
	return ctx.Err()
}

// loginInPassing signs in, but keeps the default agent of the user's other commands.
func loginInPassing(ctx context.Context, cfg StdioConfig, progress io.Writer) error {
	path := filepath.Join(cfg.Agent.Store.home, currentFile)
	current, unknown := os.ReadFile(path)
	last, _ := cfg.Agent.Store.LoadSession() // without one, the agent chooses
	how := LoginConfig{Agent: cfg.Agent, Provider: cfg.Agent.providerOf(ctx, last.Identity.Issuer),
		OpenBrowser: OpenBrowser, Progress: progress}
	if _, err := LoginForService(ctx, how, cfg.Service); err != nil || unknown != nil {
		return err
	}
	return writeFile(path, current)
}

// loginHelps reports whether a person's sign-in in a browser can lift a refusal.
func loginHelps(store *Store, refusal error) bool {
	if last, err := store.LoadSession(); err == nil && last.Method == session.MethodToken {
		return false
	}
	if failed, err := os.Stat(store.Path(loginFailedFile)); err == nil && time.Since(failed.ModTime()).Abs() < loginPause {
		return false
	}
	if ended, ok := errors.AsType[*EndedError](refusal); ok {
		return ended.Reason != session.ReasonLocked
	}
	e, ok := errors.AsType[*api.Error](refusal)
	return ok && (e.Code == api.CodeNoCertificate || e.Code == api.CodeStepUp)
}
