// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"context"
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// Raw is a question whose caller encodes the request and decodes the answer.
type Raw = Question[[]byte, []byte]

// AskByName serves the released functions that know members only by name, such as control.Config.AskConnections. It
// calls use for one answer after the other. It returns the sorted names of the members without a usable answer, and of
// those that are too old. A stopped member is in neither list. New code uses Question.Ask.
func AskByName(ctx context.Context, f *Fanout, q Raw, members []roster.Member, request []byte,
	use func(node string, answer []byte) error) (silent, tooOld []string) {
	for r := range q.Ask(ctx, f, members, request) {
		switch {
		case r.Stopped():
		case r.TooOld():
			tooOld = append(tooOld, r.Name)
		case r.Silent() || use(r.Name, r.Answer) != nil:
			silent = append(silent, r.Name)
		}
	}

	slices.Sort(silent)
	slices.Sort(tooOld)
	return silent, tooOld
}
