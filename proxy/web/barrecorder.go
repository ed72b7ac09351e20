// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"io"
	"time"
)

const (
	// maxRecorded limits what a recorder keeps: gzip can have any number of bytes without text.
	maxRecorded = 4 * maxLookahead
	// headPatience is how long a page that could be shown waits for the rest of its head.
	headPatience = 200 * time.Millisecond
)

var errHeldTooLong = errors.New("timed out waiting for the start of the page")

// recorder reads the beginning of a body, and after rewind the whole body. The errors of the body are final.
type recorder struct {
	body io.ReadCloser
	err  error // of body

	recorded []byte
	at       int // in recorded
	rewound  bool

	arrived  chan chunk       // nil unless a read of body is under way
	patience <-chan time.Time // nil before hurry
}

type chunk struct {
	data []byte
	err  error
}

// hurry limits the time for all further reads before rewind.
func (r *recorder) hurry() {
	if r.patience == nil {
		r.patience = time.After(headPatience)
	}
}

func (r *recorder) rewind() {
	r.at = 0
	r.rewound = true
	r.patience = nil
}

func (r *recorder) Read(p []byte) (n int, _ error) {
	if r.at == len(r.recorded) && r.err == nil {
		if r.rewound && r.arrived == nil {
			r.recorded, r.at = nil, 0
			n, r.err = r.body.Read(p)
			return n, r.err
		}
		if !r.record() {
			return 0, errHeldTooLong
		}
	}

	if r.at == len(r.recorded) {
		return 0, r.err
	}
	n = copy(p, r.recorded[r.at:])
	r.at += n
	return n, nil
}

// record waits for more of the body. If it gives up, the next call takes over the same read.
func (r *recorder) record() bool {
	if r.arrived == nil {
		if len(r.recorded) >= maxRecorded {
			return false
		}

		arrived := make(chan chunk, 1)
		r.arrived = arrived
		go func() { // closing the body ends it
			data := make([]byte, 4096)
			n, err := r.body.Read(data)
			arrived <- chunk{data[:n], err}
		}()
	}

	select {
	case c := <-r.arrived:
		r.recorded = append(r.recorded, c.data...)
		r.err = c.err
		r.arrived = nil
		return true
	case <-r.patience:
		return false
	}
}
