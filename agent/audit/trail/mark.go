// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"context"
	"os"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// markInterval is how often a Mark follows the trail.
const markInterval = time.Minute

// Mark is a file outside a trail with the number of its last line. An older copy of a trail is valid in itself, so only
// the mark shows that it has replaced a newer one.
type Mark struct {
	Path string
	Dir  string // of the trail
}

// IsAhead reports whether the trail has had more lines than it has now.
func (m Mark) IsAhead() bool {
	h, valid := readHead(m.Dir)
	return valid && m.read() > h.N
}

// read returns zero if there is no valid mark.
func (m Mark) read() uint64 {
	text, _ := os.ReadFile(m.Path)
	n, _ := strconv.ParseUint(string(text), 10, 64)
	return n
}

// Run keeps the mark up to date, until ctx is done.
func (m Mark) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		wait.For(ctx, markInterval)

		if h, valid := readHead(m.Dir); valid && h.N != m.read() {
			_ = atomicfile.Write(m.Path, strconv.AppendUint(nil, h.N, 10)) // the older mark serves until the next try
		}
	}
	return nil
}
