// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/gossip"
)

func TestRequestsOutlastAnUpgrade(t *testing.T) {
	withdrawn, refused := &gossip.RefusedError{Text: errWithdrawn.Error()}, &gossip.RefusedError{Text: "no"}
	silent := os.ErrDeadlineExceeded

	for name, c := range map[string]struct {
		each    time.Duration
		results []error // before the first success
		want    error
	}{
		"withdrawn, then no link":    {0, []error{withdrawn, silent}, nil},
		"cut off":                    {0, []error{io.EOF}, nil},
		"a slow request is cut off":  {2 * upgradePatience, []error{io.EOF}, nil},
		"silent":                     {0, []error{silent}, silent},
		"refused by the new process": {0, []error{io.EOF, refused}, refused},
		"no new process":             {upgradePatience, []error{io.EOF, silent}, silent},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, err := repeatDuringUpgrade(t.Context(), func() bool { return true }, func() (_ []byte, err error) {
				time.Sleep(c.each)
				if len(c.results) > 0 {
					err, c.results = c.results[0], c.results[1:]
				}
				return nil, err
			})
			if err != c.want {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		})
	}
}
