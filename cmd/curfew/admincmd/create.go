// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// createFlags are the flags of sessions create.
type createFlags struct {
	subject, name, out string
	groups             []string
	ttl, idle          time.Duration
	bind               []string
}

func (a *app) newSessionsCreateCmd() *cobra.Command {
	var f createFlags
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a session without a sign-in",
		Long: `Create a session without a sign-in, for machines or for when the provider is
down. The agent only receives the hash of the new key.

The command writes a key and certificates to the directory, for programs that
connect directly with mutual TLS; see docs/reference/client.md. The audit log
records which administrator created the session.

With --out -, the files are written to standard output as a tar archive, and
everything else goes to standard error. Use this to copy them out of a
container.`,
		Example: `  curfew sessions create --subject backup --group ops --ttl 1h --out /etc/backup
  psql "host=db.example.com sslmode=verify-full sslcert=/etc/backup/cert.pem \
        sslkey=/etc/backup/key.pem sslrootcert=/etc/backup/ca.pem"`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.createSession(c.Context(), f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.subject, "subject", "", "the user or machine that the session is for")
	flags.StringVar(&f.name, "name", "", "a display name")
	flags.StringArrayVar(&f.groups, "group", nil, "a group that the subject belongs to (repeatable)")
	flags.DurationVar(&f.ttl, "ttl", time.Hour, "how long until the session expires")
	flags.DurationVar(&f.idle, "idle", 0, "expire the session after this long without activity (0 for never)")
	flags.StringArrayVar(&f.bind, "bind-address", nil, "accept connections from this address on plain listeners (repeatable)")
	flags.StringVar(&f.out, "out", "", "the directory for the files, created if needed; use - for standard output")
	_ = cmd.MarkFlagRequired("subject") // fails for unknown flags only
	_ = cmd.MarkFlagRequired("out")
	return cmd
}

func (a *app) createSession(ctx context.Context, f createFlags) error {
	if f.ttl <= 0 || f.idle < 0 {
		return cli.Usage("--ttl must be greater than zero, and --idle can't be negative")
	}
	bind, err := parseAddrs(f.bind)
	if err != nil {
		return err
	}
	key, err := client.NewKey()
	if err != nil {
		return err
	}
	req := api.CreateSessionRequest{
		Subject: f.subject, Name: f.name, Groups: f.groups, Key: key.ID(),
		TTL: api.Seconds(f.ttl), Idle: api.Seconds(f.idle), BindAddrs: bind,
	}
	if f.out == "-" {
		return a.createArchive(ctx, req, key)
	}
	// The key is written first, because a session without its key is useless.
	files, err := writeKey(f.out, key)
	if err != nil {
		return err
	}
	res, err := a.client().CreateSession(ctx, req)
	if err != nil {
		return errors.Join(err, files.remove())
	}
	if res.CA != "" {
		if err := files.write(client.CAFile, []byte(res.CA), 0o644); err != nil {
			return cli.Hint(err, "the session was created anyway; terminate it with: curfew kill %s", res.Session.ID.Short())
		}
	}
	return a.printCreated(res, f.subject, files.paths)
}

// createArchive creates a session, and writes its files to standard output.
func (a *app) createArchive(ctx context.Context, req api.CreateSessionRequest, key *client.Key) error {
	if isDevice(a.Out) {
		return cli.Usage("--out - writes a tar archive, so send it to a pipe or file, and run kubectl exec without -t")
	}
	files, err := key.Files()
	if err != nil {
		return err
	}
	res, err := a.client().CreateSession(ctx, req)
	if err != nil {
		return err
	}
	if res.CA != "" {
		files = append(files, client.KeyData{Name: client.CAFile, Data: []byte(res.CA)})
	}
	if err := writeArchive(a.Out, files); err != nil {
		return cli.Hint(err, "the session was created anyway; terminate it with: curfew kill %s", res.Session.ID.Short())
	}
	a.Out = a.Err // nothing may follow the archive
	return a.printCreated(res, req.Subject, nil)
}

func (a *app) printCreated(res api.CreateSessionResult, subject string, paths []string) error {
	if a.JSON() {
		return a.PrintJSON(res.Session)
	}
	s := res.Session
	fmt.Fprintf(a.Out, "session %s for %s %s\n", s.ID.Short(), display.Clean(subject),
		cli.Limits{Idle: s.IdleTimeout.Duration(), Left: s.Left.Duration(), Deadline: s.Deadline})
	fmt.Fprintf(a.Out, "agent %s\n", display.Clean(res.Gateway))
	for _, path := range paths {
		fmt.Fprintf(a.Out, "wrote %s\n", path)
	}
	if res.CA == "" {
		fmt.Fprintf(a.Err, "there is no %s for psql and other clients, because the agent doesn't have its "+
			"certificate's root CA; append the root to the file in tls.certificate\n", client.CAFile)
	}
	return nil
}

func parseAddrs(list []string) ([]netip.Addr, error) {
	var addrs []netip.Addr
	for _, text := range list {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return nil, cli.Usage("--bind-address %q: expected an IP address", text)
		}
		addrs = append(addrs, a)
	}
	return addrs, nil
}
