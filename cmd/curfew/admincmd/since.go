// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// parseSince reads the value of --since.
func (a *app) parseSince(text string) (time.Time, error) {
	now := time.Now()
	t, err := cli.Since(text, now)
	if err != nil {
		return t, cli.Usage("--since %q: %w", text, err)
	}
	if t.After(now) {
		a.Warnf("--since %q is in the future; the current time is %s", text, now.Format(time.DateTime+" MST"))
	}
	return t, nil
}

// eventsSince is the value of events --since: a sequence number, or the text of a time.
type eventsSince struct {
	seq  uint64
	time string
}

// Set implements pflag.Value.
func (s *eventsSince) Set(text string) error {
	if seq, err := strconv.ParseUint(text, 0, 64); err == nil {
		*s = eventsSince{seq: seq}
		return nil
	}
	*s = eventsSince{time: text}
	_, err := cli.Since(text, time.Now())
	return err
}

// String implements pflag.Value.
func (s *eventsSince) String() string { return strconv.FormatUint(s.seq, 10) }

// Type implements pflag.Value. It is the type with which the flag was released.
func (s *eventsSince) Type() string { return "uint64" }
