// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// draft returns a copy of s with a valid stand-in for each missing answer. So if the draft was right before an answer,
// and is wrong after it, that answer is the cause.
func (s *setup) draft() *setup {
	d := *s
	d.secret = ""
	d.url = cmp.Or(d.url, "https://gateway.invalid:0") // port 0 is never taken
	d.issuer = cmp.Or(d.issuer, "https://provider.invalid")
	d.clientID = cmp.Or(d.clientID, "curfew")
	d.allow = cmp.Or(d.allow, "true")

	f := &d.service
	f.name = cmp.Or(f.name, "not-named-yet")
	f.upstream = cmp.Or(f.upstream, "127.0.0.1:1")
	if f.spareShared == "true" {
		f.processes = cmp.Or(f.processes, config.EndOnKill)
	}
	if f.processes != "" && !f.declinesProcesses() {
		f.protocol = cmp.Or(f.protocol, config.ProtocolSSH)
	}
	f.protocol = cmp.Or(f.protocol, config.ProtocolHTTP) // it allows a host, and rules about requests
	if f.protocol == config.ProtocolHTTP {
		f.host = cmp.Or(f.host, "application.invalid")
	}
	return &d
}

// checkDraft returns the mistakes in the answers so far. They name no lines, because the user has not seen the file.
func (s *setup) checkDraft(ctx context.Context) error {
	err := s.draft().write(configHooks(ctx, !s.dryRun), os.TempDir(), false)
	problems, found := errors.AsType[config.Problems](err)
	if !found {
		return err
	}

	first := problems[0]
	return cli.Hint(fmt.Errorf("%s: %s", first.Key, first.Message), "%s", first.Hint)
}

const hintUnwritable = "use --config to choose a file in a writable directory"

// checkBeforeAsking reports the mistakes that no answer can correct: those of the host, and of flags without a question.
func (s *setup) checkBeforeAsking(ctx context.Context) error {
	if !s.dryRun {
		if err := checkWritable(filepath.Dir(s.path)); err != nil {
			return cli.HintNeedsRoot(err, hintUnwritable)
		}
	}
	return s.checkDraft(ctx)
}

// checkWritable returns an error if this process may not create files in dir, or may not create dir.
func checkWritable(dir string) error {
	err := unix.Access(dir+"/", unix.W_OK) // with the slash, a file is an error
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return checkWritable(parent)
	}
	if err != nil {
		return &fs.PathError{Op: "write to", Path: dir, Err: err}
	}
	return nil
}

// install writes the configuration. The host can have changed since the last answer, so a user at a terminal may try
// again with the same answers.
func (a *app) install(ctx context.Context, s *setup, hooks config.Hooks, in *bufio.Reader) error {
	dir := filepath.Dir(s.path)
	for {
		err := os.MkdirAll(dir, 0o755)
		if err != nil {
			err = cli.HintNeedsRoot(err, hintUnwritable)
		} else {
			err = s.write(hooks, dir, true)
		}
		if err == nil || !s.asked {
			return err
		}

		a.Report(cli.Hint(err, "your entries are saved; fix this in another terminal, or press Ctrl-C to quit"))
		fmt.Fprint(a.Err, "Press Enter to try again: ")
		if _, err := readLine(ctx, in, false); err != nil {
			return err
		}
	}
}
