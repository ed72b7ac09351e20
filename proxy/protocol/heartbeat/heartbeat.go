// SPDX-License-Identifier: Apache-2.0

// Package heartbeat distinguishes real activity on a connection from heartbeats and acknowledgments, using only the
// size and timing of the data. When in doubt, it counts data as activity. Times are durations since an arbitrary fixed
// moment.
package heartbeat

import "time"

const (
	// exchangeTime is how long data belongs to the message that began an exchange.
	exchangeTime = 400 * time.Millisecond
	// MinPeriod is the shortest time between two heartbeats. Quicker repeats are a job at work.
	MinPeriod = 4 * time.Second
	// maxTimers is how many kinds of heartbeats a client can have.
	maxTimers = 4
	// maxJitter is how far two periods can differ. Some clients count whole seconds.
	maxJitter = 1200 * time.Millisecond
	// maxSize is the most that a client sends for a heartbeat.
	maxSize = 1 << 10
	// A message on time adds one to the confidence of its series, and any other takes enough away.
	enough, maxConfidence = 2, 6
)

// Detector finds the heartbeats of a client: small messages of one size, at regular intervals or after equal silences.
// It also finds its receipts. The zero value is ready. It is not safe for concurrent use.
type Detector struct {
	NoReceipts bool // the protocol is known to have none
	receipts   receiptFinder

	series  [maxTimers]series
	pace    Pace
	current *series       // of the present exchange; nil before the first one
	sent    int           // by the client in that exchange
	beat    bool          // that exchange is a heartbeat so far
	data    time.Duration // the time of the last data in either direction
}

// series has the exchanges whose first messages have one size.
type series struct {
	size, most      int32 // of the first message, and of all that the client sent in one exchange
	confidence      int
	last            time.Duration // when the last exchange began
	period, silence time.Duration // before it: since the previous one, and since any data
}

// FromClient notes n bytes of the client, and reports whether they are a heartbeat or a receipt.
func (d *Detector) FromClient(now time.Duration, n int) bool {
	automatic := !d.NoReceipts && d.receipts.fromClient(now, n) || d.isHeartbeat(now, n)
	if !automatic {
		d.receipts.noteUse(now)
	}

	d.data = now
	return automatic
}

func (d *Detector) isHeartbeat(now time.Duration, n int) bool {
	if !d.inExchange(now) {
		d.current, d.sent = d.seriesOf(int32(n)), 0
		regular := d.current.add(now, now-d.data)
		quick := d.pace.Add(now)
		d.beat = regular && !quick
	}
	d.sent += n
	if d.sent > int(d.current.most) {
		d.beat, d.current.most = false, int32(min(d.sent, maxSize))
	}
	return d.beat
}

// FromServer notes n bytes of the server, and reports whether they answer a heartbeat.
func (d *Detector) FromServer(now time.Duration, n int) bool {
	d.receipts.fromServer(now, n)
	d.data = now
	return d.beat && d.inExchange(now)
}

func (d *Detector) inExchange(now time.Duration) bool {
	return d.current != nil && now-d.current.last < exchangeTime
}

// seriesOf returns the series for a size. A new one replaces the oldest.
func (d *Detector) seriesOf(size int32) *series {
	oldest := &d.series[0]
	for i := range d.series {
		s := &d.series[i]
		if s.size == size {
			return s
		}
		if s.last < oldest.last {
			oldest = s
		}
	}
	*oldest = series{size: size}
	return oldest
}

// add adds an exchange, and reports whether the series is regular. A long series bears a late message.
func (s *series) add(now, silence time.Duration) bool {
	period := now - s.last
	s.last = now
	switch {
	case alike(period, s.period) || alike(silence, s.silence):
		s.confidence = min(s.confidence+1, maxConfidence)
	case s.confidence >= 2*enough && period < 2*s.period:
		s.confidence -= enough
		return true
	default:
		s.confidence = 0
	}
	s.period, s.silence = period, silence
	return s.confidence >= enough
}

func alike(a, b time.Duration) bool {
	return min(a, b) >= MinPeriod && (a-b).Abs() <= min(b/4, maxJitter)
}
