// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// UpLog is a file in the home directory with the messages of the last `curfew up` in the background.
const UpLog = "up.log"

// StartUp runs `curfew up` in the background, with arguments that name this agent. If another agent's `curfew up` is
// running, the log goes to this agent's store.
func (a *Agent) StartUp(ctx context.Context, args ...string) (Up, error) {
	dir := a.Store.home
	if first, err := dialPrivate(ctx, dir); err == nil {
		_ = first.Close() // it has no data
		dir = a.Store.dir
	}
	return startInBackground(ctx, dir, args, a.RunningUp)
}

func startInBackground(ctx context.Context, dir string, args []string, ask func(context.Context) (Up, error)) (Up, error) {
	program, err := os.Executable()
	if err != nil {
		return Up{}, fmt.Errorf("find this program: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Up{}, fmt.Errorf("create directory: %w", err)
	}
	path := filepath.Join(dir, UpLog)
	log, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return Up{}, fmt.Errorf("open log: %w", err)
	}
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Stderr, cmd.Dir, cmd.SysProcAttr = log, dir, detached()
	if err := cmd.Start(); err != nil {
		return Up{}, fmt.Errorf("start in the background: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // until this process ends
	for {
		if up, err := ask(ctx); !errors.Is(err, fs.ErrNotExist) {
			return up, err
		}
		select {
		case <-ctx.Done():
			return Up{}, ctx.Err()
		case <-ended:
			said, _ := os.ReadFile(path)
			why := strings.TrimPrefix(strings.TrimSpace(string(said)), phrase.ErrorPrefix)
			return Up{}, fmt.Errorf("curfew up exited: %s", why)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
