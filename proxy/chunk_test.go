// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"io"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestLargeChunksHaveALimit(t *testing.T) {
	kit.Eventually(t, "no large chunk is in use", func() bool { return largeChunksInUse.Load() == 0 })
	for range 2 { // the second round needs those of the first back
		var taken []*chunk
		size := 0
		for range maxLargeChunks + 3 {
			c := getLargeChunk()
			taken, size = append(taken, c), size+len(c.mem)
		}
		if want := (maxLargeChunks*largeRecords + 3*bulkRecords) * stride; size != want {
			t.Errorf("the chunks take %d bytes, want %d", size, want)
		}
		for _, c := range taken {
			c.free()
		}
	}
}

// A large chunk that was never freed would count against the limit for ever.
func TestClientThatStopsReadingGivesItsLargeChunkBack(t *testing.T) {
	w := ways[0]
	r := w.rig(t, func(c halfCloser) {
		for block, err := make([]byte, 4<<20), error(nil); err == nil; {
			_, err = c.Write(block)
		}
	})
	c := w.open(r)
	kit.Eventually(t, "a large chunk is in use", func() bool {
		if largeChunksInUse.Load() > 0 {
			return true
		}
		_, err := io.CopyN(io.Discard, c, 1<<20)
		return err != nil
	})
	if largeChunksInUse.Load() > 1 {
		t.Errorf("one stream has %d large chunks", largeChunksInUse.Load())
	}
	if _, err := io.CopyN(io.Discard, c, 1); err != nil {
		t.Fatal(err)
	}
	c.Close()
	kit.Eventually(t, "the chunk is free", func() bool { return largeChunksInUse.Load() == 0 })
}

func TestGatherKeepsThePayload(t *testing.T) {
	for _, tc := range []struct{ records, size, buffers int }{
		{maxGather, 1, maxGather}, {maxGather + 1, 1, 1}, {largeRecords, maxPayload, largeRecords}, {500, 1000, 1},
	} {
		c := &chunk{mem: make([]byte, largeRecords*stride)}
		var want []byte
		for i := range tc.records {
			s := span{i*(recordHeader+tc.size+recordTail) + recordHeader, tc.size}
			part := bytes.Repeat([]byte{byte(i + 1)}, s.n)
			copy(c.mem[s.off:], part)
			c.spans, want = append(c.spans, s), append(want, part...)
		}
		if got := c.gather(); len(got) != tc.buffers || !bytes.Equal(bytes.Join(got, nil), want) {
			t.Errorf("%+v: %d buffers, or other bytes", tc, len(got))
		}
	}
}
