// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Command is a command to run with a tunnel.
type Command struct {
	Args     []string // {host} and {port} stand for the address of the tunnel
	Stdin    io.Reader
	Out, Err io.Writer
	// KeepActive keeps the session from ending as idle while the command runs. If the agent refuses that, the command
	// does not start.
	KeepActive bool
}

// CommandError is the exit status of a command that did not succeed.
type CommandError struct{ Code int }

func (e *CommandError) Error() string {
	return fmt.Sprintf("the command exited with status %d", e.Code)
}

// ExitCode returns the command's exit status.
func (e *CommandError) ExitCode() int { return e.Code }

// Run runs a command that uses the tunnel through a port on loopback. The address is in its arguments, and in CURFEW_HOST and
// CURFEW_PORT. Run forwards signals to the command. It returns nil, a *CommandError or, if the end of the session cut a connection, an
// *EndedError, even if the command succeeded: it may have missed data.
//
// After the command has ended, Run delivers what the command has sent. If that fails, stalls or is interrupted by a
// signal, Run returns an error although the command succeeded.
func (t *Tunnel) Run(ctx context.Context, c Command) error {
	listeners, err := listenWhole(0)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	commandEnded, setEnded := context.WithCancel(context.Background())
	d := &delivery{commandEnded: commandEnded}
	port := t.newPort(d, commandEnded.Done(), listeners)
	serving, stop := context.WithCancel(ctx)
	defer stop()
	served := make(chan error, 1)
	go func() {
		err := port.serveUntilEnded(serving)
		if ended := new(EndedError); errors.As(err, &ended) {
			port.tellEnd(ended) // before the command ends
		}
		served <- err
	}()
	err = t.runCommand(ctx, c, listeners[0].Addr().(*net.TCPAddr))
	if err == nil {
		d.patience.Store(int64(t.patience))
	} else {
		d.patience.Store(int64(failedPatience))
	}
	setEnded()
	port.drain()
	serveErr := t.awaitServed(d, served, stop)
	if _, ended := errors.AsType[*EndedError](serveErr); ended || serveErr != nil && err != nil {
		return serveErr
	}

	err = cmp.Or(err, d.loss(t.service), serveErr)
	if t.settings.Protocol == api.ProtocolKubernetes {
		return port.kubernetesResult(ctx, err)
	}
	return err
}

// slowDelivery is the time after which the user is told why Run goes on without its command.
const slowDelivery = 3 * time.Second

// awaitServed returns the result of serve. A signal makes it call stop.
func (t *Tunnel) awaitServed(d *delivery, served <-chan error, stop func()) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, passedOn...)
	defer signal.Stop(signals)
	slow := time.After(slowDelivery)
	for {
		select {
		case err := <-served:
			return err
		case <-signals:
			stop()
		case <-slow:
			if d.awaitingReason.Load() == 0 {
				t.say(errors.New("still delivering the command's data; press Ctrl-C to give up"))
			}
		}
	}
}

func (t *Tunnel) runCommand(ctx context.Context, c Command, at *net.TCPAddr) error {
	if c.KeepActive {
		stop, err := t.keepActive(ctx, c.Args[0])
		if err != nil {
			return err
		}
		defer stop()
	}

	vars, remove, err := t.commandEnv(at)
	if err != nil {
		return err
	}
	defer remove()
	return c.run(ctx, at, vars)
}

func (c Command) run(ctx context.Context, at *net.TCPAddr, vars []Variable) error {
	host, port := at.IP.String(), fmt.Sprint(at.Port)
	fill := strings.NewReplacer("{host}", host, "{port}", port)
	args := make([]string, len(c.Args))
	for i, a := range c.Args {
		args[i] = fill.Replace(a)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Out, c.Err
	cmd.Env = append(os.Environ(), "CURFEW_HOST="+host, "CURFEW_PORT="+port)
	for _, v := range vars {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, passedOn...)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		return &api.Error{Code: api.CodeBadRequest, Cause: err, Message: fmt.Sprintf("run %s: %v", args[0], err),
			Hint: "everything after -- is the command"}
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			if !sentByTerminal(s) {
				_ = cmd.Process.Signal(s) // the command may have ended
			}
		case err := <-ended:
			return exitOf(err)
		}
	}
}

func exitOf(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &CommandError{Code: exitCode(exit.ProcessState)}
	}
	return err
}

// sentByTerminal guesses whether the command also got the signal: a terminal sends it to all processes in the foreground.
func sentByTerminal(s os.Signal) bool {
	info, err := os.Stdin.Stat()
	return s != terminate && err == nil && info.Mode()&os.ModeCharDevice != 0 && InForeground()
}
