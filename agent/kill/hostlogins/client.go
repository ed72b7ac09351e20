// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostlogins

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// maxRemembered limits the labels whose records a Client remembers. A forgotten label gets a second record.
const maxRemembered = 16384

var errNotRunning = errors.New("curfew-connector-processes isn't running on its host")

// Client implements connector.Logins.
type Client struct {
	keeper     *reaper.Client
	socket     string
	isRequired bool

	claiming chan struct{}     // has an element during a claim, so that a burst of connections shares one record
	records  map[string]uint64 // by label; claiming guards it
}

// NewClient returns a Client for the root process with a run directory.
func NewClient(run string, isRequired bool) *Client {
	return &Client{keeper: reaper.NewClient(run), socket: reaper.SocketPath(run), isRequired: isRequired,
		claiming: make(chan struct{}, 1), records: map[string]uint64{}}
}

// IsRequired implements connector.Logins.
func (c *Client) IsRequired() bool { return c.isRequired }

// IsAvailable implements connector.Logins.
func (c *Client) IsAvailable() bool {
	_, err := os.Stat(c.socket)
	return err == nil
}

// Claim implements connector.Logins.
func (c *Client) Claim(ctx context.Context, r dialout.Request, upstream syscall.Conn) error {
	if !c.IsAvailable() {
		return errNotRunning
	}
	select {
	case c.claiming <- struct{}{}:
		defer func() { <-c.claiming }()
	case <-ctx.Done():
		return errors.New("too many logins are waiting for curfew-connector-processes")
	}

	record := reaper.Record{Login: c.records[r.Login], Owner: []byte(r.Login)}
	id, err := c.keeper.Claim(ctx, serviceOf(r.Upstream, r.SpareShared), upstream, record)
	if err != nil {
		return err
	}

	if len(c.records) >= maxRemembered {
		clear(c.records)
	}
	c.records[r.Login] = id
	return nil
}

// Report implements connector.Logins.
func (c *Client) Report(ctx context.Context, r dialout.Request, w io.Writer) error {
	if !c.IsAvailable() {
		return errNotRunning
	}
	records, err := c.carryOut(ctx, r)
	if err != nil {
		return err
	}

	out := bufio.NewWriter(w)
	_ = dialout.Send(out, dialout.Answer{Tracked: true}) // Flush returns the error
	now := bpf.Now()
	names := unixUsers{}
	for _, q := range r.Logins {
		_ = dialout.Send(out, stateOf(records[q.Label], q.Describe, now, names))
	}
	return out.Flush()
}

// carryOut ends the logins that a request selects for that. It returns the records of all logins, by label.
func (c *Client) carryOut(ctx context.Context, r dialout.Request) (map[string][]reaper.Status, error) {
	records, err := c.list(ctx, reaper.ListOptions{})
	isDescribed := func(q dialout.LoginQuery) bool { return q.Describe }
	if err != nil || !slices.ContainsFunc(r.Logins, isDescribed) {
		return records, err
	}

	ends := map[bool][]uint64{} // by LoginQuery.Gently
	for _, q := range r.Logins {
		for _, record := range records[q.Label] {
			if q.End {
				ends[q.Gently] = append(ends[q.Gently], record.ID)
			}
		}
	}
	for gently, ids := range ends {
		if err := c.keeper.End(ctx, ids, gently); err != nil {
			return nil, err
		}
	}
	return c.list(ctx, reaper.ListOptions{Await: ends[false], Patience: r.Timeout, Running: true})
}

func (c *Client) list(ctx context.Context, o reaper.ListOptions) (map[string][]reaper.Status, error) {
	all, err := c.keeper.List(ctx, o)

	byLabel := map[string][]reaper.Status{}
	for _, record := range all {
		byLabel[string(record.Owner)] = append(byLabel[string(record.Owner)], record)
	}
	return byLabel, err
}
