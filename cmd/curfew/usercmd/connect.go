// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// connectFlags are the flags of connect.
type connectFlags struct {
	agent, listen        string
	stdio, others, login bool
	keepActive, keepOpen bool
	token                tokenFlags
}

func (a *app) newConnectCmd() *cobra.Command {
	var f connectFlags
	cmd := &cobra.Command{
		Use:   "connect SERVICE [-- COMMAND...]",
		Short: "Connect to a service",
		Long: `Connect to a service through a local port, through standard input and output
(for ssh's ProxyCommand), or for a single command. In the command's arguments,
{host} and {port} are replaced with the local address; in PowerShell, put them
in quotes. The same values are in $CURFEW_HOST and $CURFEW_PORT. For ports that
stay open when you sign out and back in, see curfew up. --keep-open does the
same for this port, so curfew connect keeps running when a session ends.

For Kubernetes, the command also gets a KUBECONFIG containing only this cluster.

Only your own programs can use the port, even if it's not on loopback, unless
you pass --allow-other-users. See
docs/reference/client.md#who-can-use-a-local-port.

Connections close when your session ends. If that causes a connection to be
closed or refused, the exit code is 4. Otherwise, it's the command's exit code,
except that it's 1 if the command succeeded but its data may not have arrived.
For Kubernetes, the exit code is also 4 if the command failed and your session
has ended, and 1 instead of 0 if access was denied or withdrawn.

A job that sends little data can look idle. With --keep-active, your session
won't hit the idle timeout while the command is running. All other limits still
apply. See docs/guides/timeouts.md.`,
		Example: `  curfew connect db --listen 127.0.0.1:15432
  curfew connect db -- psql "host={host} port={port} user=alice"
  curfew connect wiki -- curl "http://{host}:{port}/"
  curfew connect kube -- kubectl get pods
  curfew connect --keep-active db -- ./reindex.sh
  ssh -o ProxyCommand="curfew connect --stdio bastion" bastion`,
		Args: func(c *cobra.Command, args []string) error {
			if n := c.ArgsLenAtDash(); n >= 0 {
				args = args[:n]
			}
			if len(args) > 1 {
				return cli.Usage("put -- between the service and the command")
			}
			return oneService(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error { return a.connect(c.Context(), f, args[0], args[1:]) },
	}
	cmd.Flags().StringVar(&f.listen, "listen", "", "local address to listen on (default: a free port on localhost)")
	cmd.Flags().BoolVar(&f.keepOpen, "keep-open", false, "keep the port open between sessions, ready for your next sign-in")
	cmd.Flags().BoolVar(&f.stdio, "stdio", false, "use standard input and output for one connection")
	cmd.Flags().BoolVar(&f.login, "login", false, "with --stdio: sign in if the service requires it, when run in a terminal")
	cmd.Flags().BoolVar(&f.keepActive, "keep-active", false, "prevent the idle timeout while the command is running")
	agentFlag(cmd, &f.agent)
	otherUsersFlag(cmd, &f.others)
	f.token.add(cmd)
	cmd.MarkFlagsMutuallyExclusive("listen", "stdio")
	return cmd
}

// oneService checks the arguments of a command that takes the name of a service.
func oneService(_ *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usage("specify one service; curfew status lists them")
	}
	return nil
}

func (a *app) connect(ctx context.Context, f connectFlags, service string, command []string) error {
	if len(command) > 0 && (f.stdio || f.listen != "") {
		return cli.Usage("a command can't be combined with --stdio or --listen")
	}
	if f.keepActive && len(command) == 0 {
		return cli.Usage("--keep-active only applies while a command is running; put the command after --")
	}
	if f.keepOpen && (len(command) > 0 || f.stdio || f.token.set()) {
		return cli.Usage("--keep-open keeps a port open for your next sign-in, " +
			"so it can't be combined with a command, --stdio, or a token")
	}
	if f.login && (!f.stdio || f.token.set()) {
		return cli.Usage("--login requires --stdio and doesn't work with tokens; in other cases, run curfew login first")
	}
	if err := f.token.check(); err != nil {
		return err
	}
	if f.stdio {
		a.Err = sshErrors(a.Err, f.login)
	}
	if f.login {
		var err error
		if f.agent, service, err = a.sshTarget(f.agent, service); err != nil {
			return err
		}
	}
	findAgent := a.UserAgent
	if f.token.set() {
		findAgent = a.machineAgent
	}
	agent, err := findAgent(ctx, f.agent)
	if err != nil {
		return err
	}
	a.noteDefaultAgent(f.agent, agent)
	if !f.token.set() { // otherwise the session is renewed in time
		defer a.warnOfEnd(ctx, agent, service, f.keepActive)()
	}
	return a.whileSignedIn(ctx, agent, f.token, func(ctx context.Context) error { return a.runTunnel(ctx, agent, f, service, command) })
}

// warnOfEnd prints a warning 10 minutes and 1 minute before the user's session or access to a service ends, until stop
// is called.
func (a *app) warnOfEnd(ctx context.Context, agent *client.Agent, service string, keptActive bool) (stop func()) {
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx)) // a command can go on after a signal
	var done sync.WaitGroup
	warn := func(message string) { fmt.Fprintf(a.Err, "curfew: %s\n", message) }
	warnOfSession := func(w client.Warning) {
		if w.Idle && keptActive { // other nodes learn of activity late, and the tunnel reports its own failures
			return
		}
		warn(w.String())
	}
	done.Go(func() { client.Watch(watching, agent, warnOfSession) })
	done.Go(func() { client.WatchAccess(watching, agent, func() []string { return []string{service} }, warn) })
	return func() { cancel(); done.Wait() }
}

func (a *app) runTunnel(ctx context.Context, agent *client.Agent, f connectFlags, service string, command []string) error {
	if f.stdio {
		return withExitCode(a.connectStdio(ctx, agent, service, f.login))
	}

	open := client.OpenTunnel
	if f.keepOpen {
		open = client.OpenLastingTunnel
	}
	tunnel, err := open(ctx, agent, service, a.Err)
	if err != nil {
		return withExitCode(err)
	}
	tunnel.AllowOtherUsers = f.others
	if len(command) > 0 {
		// The command gets the signals. This program ends with it.
		run := client.Command{Args: command, Stdin: os.Stdin, Out: a.Out, Err: a.Err, KeepActive: f.keepActive}
		return withExitCode(tunnel.Run(context.WithoutCancel(ctx), run))
	}
	return a.serveTunnel(ctx, tunnel, service, f.listen)
}

func (a *app) connectStdio(ctx context.Context, agent *client.Agent, service string, login bool) error {
	cfg := client.StdioConfig{Agent: agent, Service: service, In: os.Stdin, Out: a.Out, Log: a.Err, Login: login}
	// A closed output must not end this process before it has delivered its input.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	err := client.ConnectStdio(ctx, cfg)
	signal.Stop(brokenPipe)
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Err == syscall.EPIPE {
		fmt.Fprintln(a.Out) // now SIGPIPE ends it without a message, as usual in a pipeline
	}
	return err
}

// noteDefaultAgent says at a terminal which agent a command uses, if the user has several and has named none. Their
// services can have the same names.
func (a *app) noteDefaultAgent(named string, agent *client.Agent) {
	info, err := os.Stderr.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 || cmp.Or(named, os.Getenv(cli.AgentEnv)) != "" {
		return
	}
	if home, err := client.Home(); err == nil && len(client.KnownAgents(home)) > 1 {
		fmt.Fprintf(a.Err, "note: using %s, where you last signed in; use --agent to choose another\n", agent.Address)
	}
}

func (a *app) serveTunnel(ctx context.Context, tunnel *client.Tunnel, service, listen string) error {
	listeners, err := client.Listen(cmp.Or(listen, "localhost:0"))
	if err != nil {
		return cli.Hint(err, "choose another address with --listen, such as 127.0.0.1:0")
	}
	l := listeners[0]
	a.warnOfUsualPort(service, l.Addr().(*net.TCPAddr).Port)
	if strings.HasPrefix(listen, "localhost:") && len(listeners) == 1 {
		a.Warnf("::1 is unavailable, or another program is using the port on it; "+
			"connect to %s instead of localhost", l.Addr())
	}
	a.noteListenerOnNetwork(l, tunnel.AllowOtherUsers)
	if a.JSON() {
		err = a.PrintJSON(struct {
			Listen  string `json:"listen"`
			Service string `json:"service"`
		}{l.Addr().String(), service})
	} else {
		_, err = fmt.Fprintf(a.Out, "%s is at %s; press Ctrl-C to stop\n", service, l.Addr())
	}
	if err != nil {
		for _, l := range listeners {
			_ = l.Close() // the user does not know the port
		}
		return err
	}
	defer a.noteSlowStop(ctx.Done())()
	return withExitCode(tunnel.Serve(ctx, listeners...))
}
