// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"io"
	"sync"
)

// trackedPumps relays a conversation with two goroutines. Each returns io.EOF at the end of its source.
//
// Only up writes to the upstream. If down did, it could wait for a server that waits for down to read.
type trackedPumps struct {
	*relay
	toClient sync.Mutex // held during writes to the client, because up sends the tracker's replies
}

func (p *trackedPumps) up() error {
	for {
		for p.talk.holds(clientEnd) {
			p.talk.awaitRelease()
			if err := p.send(clientEnd, nil); err != nil {
				return err
			}
		}
		if p.talk.holds(upstreamEnd) {
			if err := p.send(upstreamEnd, nil); err != nil {
				return err
			}
		}
		if err := p.relayChunk(clientEnd, p.clientLeg); err != nil {
			return err
		}
	}
}

func (p *trackedPumps) down() error {
	err := p.send(upstreamEnd, nil)
	for err == nil {
		err = p.relayChunk(upstreamEnd, p.upstreamLeg)
	}
	cut := errors.Is(err, io.ErrUnexpectedEOF)
	if (err == io.EOF || cut) && p.talk.serverEnded(cut && !outerLegEnded(p.upstreamLeg)) {
		return io.EOF
	}
	return err
}

func (p *trackedPumps) relayChunk(i int, src leg) error {
	c, err := src.read()
	if err == io.EOF || p.answersBareEnd(i, err) {
		return io.EOF
	}
	if err != nil {
		return &legError{src, err}
	}
	p.note[i](c.payload())
	return p.send(i, c)
}

// send relays and frees a chunk from end i, unless that is nil. Then it sends the bytes from that end that are due.
func (p *trackedPumps) send(i int, c *chunk) error {
	dst := p.upstreamLeg
	if i == upstreamEnd {
		dst = p.clientLeg
		p.toClient.Lock()
		defer p.toClient.Unlock()
	}
	if c == nil {
		c = p.talk.next(i)
	} else if err := p.talk.filter(i, c); err != nil {
		c.free()
		return err
	}
	if i == upstreamEnd {
		p.talk.setStalled(true)
		defer p.talk.setStalled(false)
	}
	for ; c != nil; c = p.talk.next(i) {
		err := dst.write(c)
		if c.free(); err != nil {
			return &legError{dst, err}
		}
	}

	if i == upstreamEnd {
		return p.talk.failure()
	}
	return nil
}
