// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
)

// ServeConfig is the configuration of Serve.
type ServeConfig struct {
	Provider    string // address of the provider, on loopback
	Clock       string // address of the service, on loopback
	RedirectURL string // of the agent
	Out         io.Writer
}

// Serve runs an OpenID provider and a service until ctx is done, for an agent that is installed on this host. The service sends a
// line every second, so that users see when their connection ends.
func Serve(ctx context.Context, cfg ServeConfig) error {
	idp, err := demoprovider.Listen(demoprovider.Config{
		Listen: cfg.Provider, ClientID: "curfew", ClientSecret: "demo", RedirectURL: cfg.RedirectURL,
		Users: []demoprovider.User{{Name: user, Full: "Alice", Email: "alice@example.com", Groups: []string{"demo"}}},
	})
	if err != nil {
		return err
	}
	clock, err := net.Listen("tcp", cfg.Clock)
	if err != nil {
		return fmt.Errorf("clock service: %w", err)
	}
	fmt.Fprintf(cfg.Out, "provider: %s, client ID curfew, client secret demo, user %s\nservice:  %s\n", idp.Issuer(), user, clock.Addr())
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return idp.Run(ctx) })
	group.Go(func() error { return serveClock(ctx, clock) })
	group.Go(tellManager)
	return group.Wait()
}

// tellManager tells systemd that the service is ready, if systemd started it with Type=notify.
func tellManager() error {
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	return nil
}

// serveClock sends the time to every client, once a second, until ctx is done.
func serveClock(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // wakes Accept
	var clients errgroup.Group
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return clients.Wait()
		}
		if err != nil {
			return errors.Join(fmt.Errorf("clock service: %w", err), clients.Wait())
		}
		clients.Go(func() error {
			defer conn.Close()
			tick := time.NewTicker(time.Second)
			defer tick.Stop()
			for now := time.Now(); ctx.Err() == nil; {
				if _, err := fmt.Fprintf(conn, "%s connected\n", now.Format(time.TimeOnly)); err != nil {
					return nil // the client has gone
				}
				select {
				case now = <-tick.C:
				case <-ctx.Done():
				}
			}
			return nil
		})
	}
}

// Browse opens a page of an agent and signs in as the user of Serve. It replaces the browser of curfew login on machines without
// one.
func Browse(ctx context.Context, page string) error {
	u, err := url.Parse(page)
	if err != nil {
		return err
	}
	agent, err := client.ParseAddress(u.Host)
	if err != nil {
		return err
	}
	home, err := client.Home()
	if err != nil {
		return err
	}
	browser, _, err := browser(client.OpenStore(home, agent))
	if err != nil {
		return err
	}
	return demoprovider.SignIn(ctx, browser, page, user)
}
