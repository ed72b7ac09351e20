// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// The session and the ports are the user's, and only root can install addresses. So a user hands a plan to sudo, and
// root lets a process of the user make the survey. Root never opens a file in the user's home.

// localUser is the user whose addresses are listed or changed.
type localUser struct {
	uid     uint32
	account *user.User // nil if it is this process's user, or if the system does not list it
	bySudo  bool       // the user has started this process, so its environment is no secret of root
}

// addressOwner returns the user of --user, or else the one who has started this command with sudo, or else its own. In
// a shell that sudo has opened, root acts for itself, as with all other commands.
func addressOwner(name string) (localUser, error) {
	isRoot := os.Geteuid() == 0
	if name != "" && !isRoot {
		return localUser{}, cli.Usage("only root can use --user")
	}

	startedBySudo := isRoot && slices.Contains(strings.Fields(os.Getenv("SUDO_COMMAND")), "addresses")
	bySudo := name == "" && startedBySudo
	if bySudo {
		name = os.Getenv("SUDO_UID")
	}
	if name == "" {
		return localUser{uid: ownUID()}, nil
	}

	if uid, err := strconv.ParseUint(name, 10, 32); err == nil {
		account, _ := user.LookupId(name) // a deleted user's addresses can still be removed
		return localUser{uid: uint32(uid), account: account, bySudo: bySudo}, nil
	}

	account, err := user.Lookup(name)
	if err != nil {
		return localUser{}, cli.Usage("--user: %w", err)
	}
	uid, err := strconv.ParseUint(account.Uid, 10, 32)
	return localUser{uid: uint32(uid), account: account}, err
}

// surveyFor returns the report of a user's addresses.
func (a *app) surveyFor(ctx context.Context, owner localUser, host string) (report addresses.Report, err error) {
	if owner.uid == ownUID() {
		return a.surveyOwnAddresses(ctx, host)
	}
	if owner.account == nil {
		return report, cli.Hint(fmt.Errorf("no user with ID %d in /etc/passwd", owner.uid),
			"as that user and without sudo, run: curfew addresses --install")
	}

	program, err := os.Executable()
	if err != nil {
		return report, fmt.Errorf("find this program: %w", err)
	}
	cmd := surveyCommand(ctx, program, owner, host)
	if err := runAs(cmd, owner); err != nil {
		return report, err
	}

	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		fmt.Fprint(a.Err, display.CleanLines(string(exit.Stderr)))
		return report, &cli.Hinted{Err: cli.ErrQuiet, Code: exit.ExitCode()}
	}
	if err != nil {
		return report, fmt.Errorf("run %s as %s: %w", program, owner.account.Username, err)
	}
	return report, json.Unmarshal(out, &report)
}

// surveyCommand returns the process that makes a user's report. It gets neither root's directory nor root's variables.
func surveyCommand(ctx context.Context, program string, owner localUser, host string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, "addresses", "--agent="+cmp.Or(host, os.Getenv(cli.AgentEnv)), "-o", "json")
	cmd.Dir = "/"
	if owner.bySudo {
		cmd.Env = os.Environ()
	}
	cmd.Env = append(cmd.Env, "HOME="+owner.account.HomeDir)
	return cmd
}

// applyPlan carries a plan out as root.
func (a *app) applyPlan(ctx context.Context, owner localUser, plan addresses.Plan) error {
	if os.Geteuid() == 0 {
		return addresses.Local().Apply(owner.uid, plan)
	}

	sudo, err := exec.LookPath("sudo")
	if err != nil && len(plan.Redirects) == 0 {
		return cli.Hint(errNoSudo, "run as root: curfew addresses --remove --user %s", shell.Quote(fmt.Sprint(owner.uid)))
	}
	if err != nil {
		return cli.Hint(errNoSudo, "run as root: curfew addresses --install --user %s", shell.Quote(fmt.Sprint(owner.uid)))
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	encoded, err := json.Marshal(plan)
	if err != nil {
		return fmt.Errorf("encode the plan: %w", err)
	}

	cmd := exec.CommandContext(ctx, sudo, program, "addresses", "--apply") // sudo asks for a password at the terminal
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }  // it must switch the echo on again
	cmd.Stdin = bytes.NewReader(encoded)
	cmd.Stderr = a.Err
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the step that runs as root failed: sudo: %w", err)
	}
	return nil
}

var errNoSudo = errors.New("this requires root, and sudo is not installed")

// applyHandedPlan is the other end of applyPlan.
func applyHandedPlan(owner localUser) error {
	if os.Geteuid() != 0 {
		return cli.Usage("only root can use --apply")
	}

	plan, err := addresses.ReadPlan(os.Stdin)
	if err != nil {
		return err
	}
	return addresses.Local().Apply(owner.uid, plan)
}
