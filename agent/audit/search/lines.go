// SPDX-License-Identifier: Apache-2.0

package search

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync"

	"github.com/curfew-proxy/curfew/agent/audit/trail"
)

// buffers has readers that hold the longest line.
var buffers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 2*trail.MaxRecord) }}

func (f *file) open(ctx context.Context) (*os.File, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("read the audit log: %w", err)
	}

	if f.size > math.MaxUint32 {
		return nil, fmt.Errorf("%s is too large to be an audit log file", f.path)
	}

	opened, err := os.Open(f.path)
	if err != nil {
		return nil, err // it has the path
	}
	return opened, nil
}

// eachLine calls visit for each whole line, and for each piece of a line that is too long for a record. The text is
// valid until visit returns.
func (f *file) eachLine(ctx context.Context, visit func(offset uint32, text []byte)) error {
	opened, err := f.open(ctx)
	if err != nil {
		return err
	}
	defer opened.Close() // read only

	lines := buffers.Get().(*bufio.Reader)
	defer buffers.Put(lines)
	lines.Reset(io.LimitReader(opened, f.size))

	for offset := 0; ; {
		text, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) { // what follows the last newline is being written
			return nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err // it has the path
		}

		visit(uint32(offset), text[:len(text)-1])
		offset += len(text)
	}
}

// linesAt calls visit for the lines at some offsets, until it returns false. The text is valid until visit returns.
func (f *file) linesAt(ctx context.Context, offsets []uint32, visit func(text []byte) bool) error {
	const readAhead = 4 << 10 // a few lines

	opened, err := f.open(ctx)
	if err != nil {
		return err
	}
	defer opened.Close() // read only

	lines := bufio.NewReaderSize(nil, readAhead)
	next := int64(-1) // the offset of lines
	for _, offset := range offsets {
		if gap := int64(offset) - next; next >= 0 && gap >= 0 && gap <= int64(lines.Buffered()) {
			_, _ = lines.Discard(int(gap)) // cannot fail within the buffer
		} else {
			lines.Reset(io.NewSectionReader(opened, int64(offset), f.size-int64(offset)))
		}

		text, err := lines.ReadBytes('\n')
		if err != nil {
			return fmt.Errorf("read %s: %w", f.path, err)
		}
		next = int64(offset) + int64(len(text))
		if !visit(text[:len(text)-1]) {
			break
		}
	}
	return nil
}
