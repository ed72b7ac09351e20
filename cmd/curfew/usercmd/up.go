// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"os"
	"os/signal"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// Limits on waiting for `curfew up` in another process.
const (
	upStartTimeout = time.Minute // the agent may not answer
	upAskTimeout   = 2 * time.Second
	upStopTimeout  = 25 * time.Second // connections deliver for ten, and then explain a failure
)

func (a *app) newUpCmd() *cobra.Command {
	var host string
	var users upUsers
	var ports []string
	var foreground, atLogin bool
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Keep a local port open for each of your services",
		Long: `Keep a local port open in the background for each service you have access to.
Each service always gets the same port, on 127.0.0.1 and ::1. Use --port to
choose the port yourself, even while curfew up is running. Curfew remembers your
choice.

The ports stay open when you sign out. While you have no session, database
clients, ssh, and curl show why they were refused, and you get one notification.
The ports start working again when you next sign in.

Only your own programs can use the ports, unless you pass --allow-other-users.
See docs/reference/client.md#who-can-use-a-local-port.

The log is ` + client.UpLog + ` in curfew's configuration directory. To undo --at-login, run
systemctl --user disable curfew-up.

If curfew up is already running, this command shows its ports. If you use
several agents, run it once for each, with --agent.`,
		Example: `  curfew up
  curfew up --port db=15432
  curfew up -o json | jq -r .services.db`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := a.choosePorts(c.Context(), host, ports); err != nil {
				return err
			}

			switch {
			case atLogin:
				return a.upAtLogin(c.Context(), host, users)
			case foreground:
				return a.upForeground(c.Context(), host, users)
			}
			return a.upBackground(c.Context(), host, users)
		},
	}
	agentFlag(cmd, &host)
	users.add(cmd)
	cmd.Flags().StringSliceVar(&ports, "port", nil, "permanently assign a port to a service: `SERVICE=PORT` or SERVICE=auto")
	cmd.Flags().BoolVar(&foreground, "foreground", false, "run in the foreground and log to the terminal")
	cmd.Flags().BoolVar(&atLogin, "at-login", false, "start now and at each login (Linux with systemd)")
	cmd.MarkFlagsMutuallyExclusive("foreground", "at-login")
	return cmd
}

func (a *app) newDownCmd() *cobra.Command {
	var host string
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Close the ports of curfew up and their connections",
		Long: `Stop curfew up, closing its ports and their connections. Your session stays
active. If curfew up isn't running, this command does nothing.

The exit code is 1 if data that a program sent may not have arrived. The ports
are closed either way.`,
		Example: `  curfew down`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			stopped, failed := a.stopUp(c.Context(), host)
			var err error
			switch {
			case failed != nil && !stopped:
			case a.JSON():
				err = a.PrintJSON(struct {
					Stopped bool `json:"stopped"`
				}{stopped})
			case !stopped:
				_, err = fmt.Fprintln(a.Out, "curfew up is not running")
			default:
				_, err = fmt.Fprintln(a.Out, "the ports are closed")
			}
			return cmp.Or(failed, err)
		},
	}
	cmd.Flags().StringVar(&host, "agent", "", "close only this agent's ports (default: all agents)")
	return cmd
}

// stopUp ends the `curfew up` of an agent, or those of all if host is empty. It reports whether one ran, also
// with client.ErrUndelivered.
func (a *app) stopUp(ctx context.Context, host string) (stopped bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, upStopTimeout)
	defer cancel()
	home, err := client.Home()
	if err != nil {
		return false, err
	}
	stop := func(ctx context.Context) error { return client.StopUp(ctx, home) }
	if host != "" {
		agent, err := a.upAgent(ctx, host)
		if err != nil {
			return false, err
		}
		stop = agent.StopUp
	}
	defer a.noteSlowStop(nil)()
	if err = stop(ctx); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if errors.Is(err, client.ErrUndelivered) {
		return true, cli.Hint(err, "check what the service received, and resend the rest")
	}
	return err == nil, err
}

// slowStop is the time after which the user is told why ports take long to close.
const slowStop = 3 * time.Second

// noteSlowStop prints that note, unless done is called first. The stop begins now if begun is nil. Otherwise it begins
// when a signal closes begun, and a further Ctrl-C ends the program.
func (a *app) noteSlowStop(begun <-chan struct{}) (done func()) {
	ended := make(chan struct{})
	var noting sync.WaitGroup
	noting.Go(func() {
		note := "note: still delivering data from your programs; this can take up to 10 seconds"
		if begun != nil {
			select {
			case <-begun:
				signal.Reset(os.Interrupt)
				note += "; press Ctrl-C to give up"
			case <-ended:
			}
		}
		select {
		case <-time.After(slowStop):
			fmt.Fprintln(a.Err, note)
		case <-ended:
		}
	})
	return func() {
		close(ended)
		noting.Wait()
	}
}

// runningUp returns what the `curfew up` of an agent does, or nil if it does not run.
func runningUp(ctx context.Context, agent *client.Agent) (*client.Up, error) {
	ctx, cancel := context.WithTimeout(ctx, upAskTimeout)
	defer cancel()
	up, err := agent.RunningUp(ctx)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return &up, err
}

func (a *app) upBackground(ctx context.Context, host string, users upUsers) error {
	agent, err := a.upAgent(ctx, host)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, upStartTimeout)
	defer cancel()
	switch running, err := runningUp(ctx, agent); {
	case err != nil:
		return err
	case running != nil && running.Closing:
		if err := agent.StopUp(ctx); ctx.Err() != nil { // it only waits
			return ctx.Err()
		} else if errors.Is(err, client.ErrUndelivered) {
			a.Warnf("%v", err)
		}
	case running != nil:
		return a.showRunningUp(*running, users)
	}
	up, err := agent.StartUp(ctx, users.arguments(agent.Address)...)
	if err != nil {
		return err
	}
	return a.printUp(up)
}

// showRunningUp prints the ports of a `curfew up` that runs already. It returns an error if that is for other users.
func (a *app) showRunningUp(up client.Up, users upUsers) error {
	if !users.metBy(up) {
		return cli.Hint(errors.New("curfew up is already running and can't change which "+
			"users it allows"), "stop it first: curfew down")
	}
	fmt.Fprintln(a.Err, "curfew up is already running")
	return a.printUp(up)
}

func (a *app) printUp(up client.Up) error {
	a.noteSharedPorts(up)
	a.warnOfPorts(problemsOfUp(up)...)
	a.warnOfAddresses(context.Background(), up.Agent, nil, &up)
	if a.JSON() {
		return a.PrintJSON(up)
	}
	if len(up.Services) == 0 {
		message := "no ports are open yet"
		if len(problemsOfUp(up)) == 0 {
			message += ": you don't have access to any services right now"
		}
		_, err := fmt.Fprintln(a.Out, message)
		return err
	}
	t := cli.NewTable(a.Out, "SERVICE", "ADDRESS")
	for _, name := range slices.Sorted(maps.Keys(up.Services)) {
		t.Row(name, up.Services[name])
	}
	return t.Flush()
}

func (a *app) upForeground(ctx context.Context, host string, users upUsers) error {
	agent, err := a.upAgent(ctx, host)
	if err != nil {
		return err
	}
	home, err := client.Home()
	if err != nil {
		return err
	}
	output := upOutput{a, log.New(a.Err, "", log.LstdFlags), home, agent.Address}
	defer a.noteSlowStop(ctx.Done())()
	defer limitGarbage()()
	err = client.RunUp(ctx, client.UpConfig{Home: home, Agent: agent, Output: output, AllowOtherUsers: users.others})
	if errors.Is(err, client.ErrUp) {
		return cli.Hint(err, "see its ports with: curfew up; stop it with: curfew down")
	}
	return err
}

// upOutput implements client.UpOutput with a log and desktop notifications.
type upOutput struct {
	app   *app
	log   *log.Logger
	home  string
	agent client.Address
}

func (o upOutput) Ready(up client.Up) error { return o.app.printUp(up) }

func (o upOutput) Log(message string) { o.log.Print(display.Clean(message)) }

func (o upOutput) Notify(message string) {
	o.Log(message)
	if len(client.KnownAgents(o.home)) > 1 {
		message = o.agent.String() + ": " + message
	}
	_ = client.Notify(message) // there may be no desktop
}

// upAgent is UserAgent for ports. Those belong to a store, so that each always leads to the same service. A member
// with a store of its own keeps them.
func (a *app) upAgent(ctx context.Context, host string) (*client.Agent, error) {
	cfg, err := a.ClientConfig(cmp.Or(host, os.Getenv(cli.AgentEnv)))
	if err != nil {
		return nil, err
	}
	if !client.OpenStore(cfg.Home, cfg.Agent).Known() {
		member, err := a.UserAgent(ctx, host)
		if err != nil {
			return nil, err
		}
		cfg.Agent = member.Address
	}
	return client.Connect(ctx, cfg)
}
