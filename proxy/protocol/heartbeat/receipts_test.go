// SPDX-License-Identifier: Apache-2.0

package heartbeat

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// The recordings in proxy/testdata/traffic have real receipts. These tests try all sizes that could be taken for one.

// How connections begin. The sizes of the server are negative.
var (
	shortLogin = []int{10, -3}
	longLogin  = []int{56, -6}
	banner     = []int{-322, 171, -6}
	tlsLogin   = []int{517, -1303, 64, 78, -28} // its answer could be that of MQTT
	websocket  = []int{517, -1303, 64, 250, -151}
)

// exchanger shows messages to a Detector, and counts those that are use.
type exchanger struct {
	Detector
	now  time.Duration
	uses int
}

func (e *exchanger) after(pause time.Duration, sizes ...int) {
	e.now += pause
	for _, size := range sizes {
		if size < 0 {
			e.FromServer(e.now, -size)
		} else if !e.FromClient(e.now, size) {
			e.uses++
		}
	}
}

func TestWhichScriptsLookLikeReceipts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	aWhile := func() time.Duration { return second + time.Duration(random.Int64N(int64(time.Minute))) }

	whole := func(e *exchanger) { e.after(aWhile(), -100) }
	early := func(e *exchanger) {
		e.after(0, -60)
		e.after(aWhile(), -100)
	}
	pieces := func(e *exchanger) {
		for range 3 {
			e.after(aWhile(), -2000)
		}
	}
	quick := func(e *exchanger) {
		e.after(time.Millisecond, -5000)
		e.after(second)
	}
	pondered := func(e *exchanger) {
		pieces(e)
		e.after(receiptTime + aWhile())
	}

	for name, c := range map[string]struct {
		login   []int
		answers []func(*exchanger)
		hidden  []int // the sizes of the requests that some of these answers hide
	}{
		"no login":           {nil, []func(*exchanger){whole, early, pieces}, nil},
		"a short login":      {shortLogin, []func(*exchanger){whole, early, pieces}, nil},
		"a banner":           {banner, []func(*exchanger){whole, early, pieces}, nil},
		"a long login":       {longLogin, []func(*exchanger){whole, early, pieces}, []int{4}},
		"TLS":                {tlsLogin, []func(*exchanger){whole, early}, []int{26}},
		"TLS, large answers": {tlsLogin, []func(*exchanger){pieces}, []int{26, 35, 48, 70}},
		"TLS, other times":   {tlsLogin, []func(*exchanger){quick, pondered}, nil},
	} {
		for i, answer := range c.answers {
			var hidden []int
			for size := 1; size <= 300; size++ {
				e := new(exchanger)
				e.after(time.Hour, c.login...)
				for range 50 {
					e.after(0, size)
					answer(e)
				}

				if e.uses < 25 {
					hidden = append(hidden, size)
				}
			}

			if !slices.Equal(hidden, c.hidden) {
				t.Errorf("%s, answer %d: requests of %v bytes are no use, want %v", name, i, hidden, c.hidden)
			}
		}
	}
}

// A consumer that answers an event is at work, also if its answer is as long as several receipts.
func TestAnswerBesideAReceiptIsUse(t *testing.T) {
	for size := mqttAck + 1; size <= 300; size++ {
		e := new(exchanger)
		e.after(time.Hour, longLogin...)
		e.uses = 0

		e.after(time.Minute, -500, mqttAck)
		e.after(time.Minute, -500, mqttAck, size)
		e.after(time.Hour, -500, mqttAck+size)
		if e.uses != 2 {
			t.Errorf("%d of 2 answers with %d bytes are use", e.uses, size)
		}
	}
}

// A result can be as long as several receipts: 44 bytes are a short topic and a UUID.
func TestResultOfAWorkerIsUse(t *testing.T) {
	for size := mqttAck + 1; size <= 300; size++ {
		e := new(exchanger)
		e.after(time.Hour, longLogin...)
		e.after(time.Minute, -30, mqttAck)
		e.uses = 0

		pauses := []time.Duration{5, 9, 6, 8, 5, 9, 7}
		for _, pause := range pauses {
			e.after(pause * second)
			for _, job := range []int{268, 591, 232, 330, 260} {
				e.after(time.Millisecond, -job, mqttAck)
			}
			e.after(300*time.Millisecond, size)
		}
		if e.uses != len(pauses) {
			t.Errorf("%d of %d results with %d bytes are use", e.uses, len(pauses), size)
		}
	}
}

// Events that have their receipts must not add up until any message looks like the receipts of a batch.
func TestMessageAfterManyEventsIsUse(t *testing.T) {
	for pause, event := range map[time.Duration]int{time.Millisecond: 30, 500 * time.Millisecond: 50} {
		e := new(exchanger)
		e.after(time.Hour, longLogin...)
		e.after(time.Minute, -30, mqttAck)
		for range 100 {
			e.after(pause, -event, mqttAck)
		}

		e.uses = 0
		e.after(pause, 10*mqttAck)
		if e.uses != 1 {
			t.Errorf("with an event every %v, the message is no use", pause)
		}
	}
}

// Web terminals wrap each key in a message of some fixed size. A prompt or an echo can look like the start-up of MQTT
// or AMQP.
func TestKeysInABusyTerminalAreUse(t *testing.T) {
	checkTypist(t, 60, -35)
	checkTypist(t, 35, -38)
}

// checkTypist tries keys of each size. Later has the sizes of an exchange that follows the first five keys.
func checkTypist(t *testing.T, later ...int) {
	t.Helper()

	for size := 1; size <= 300; size++ {
		e := new(exchanger)
		e.after(time.Hour, websocket...)
		e.after(second, size, -35, size, -25)
		e.after(second, size, -25, size, -25, size, -25)
		e.after(second, later...)
		e.uses = 0

		for range 300 {
			e.after(500*time.Millisecond, -200)
			e.after(100*time.Millisecond, size, -25)
		}
		if e.uses < 250 {
			t.Errorf("%d of 300 keys with %d bytes are use", e.uses, size)
		}
	}
}

func TestWindowUpdatesInOneRead(t *testing.T) {
	e := new(exchanger)
	e.after(time.Hour, 1501, -2190, 450, -229)
	e.uses = 0

	for _, size := range []int{70, 48, 70, 48} {
		e.after(time.Minute, -9000, size)
		if e.uses > 0 {
			t.Fatalf("%d bytes are use", size)
		}
	}
}

func TestLongPasswordIsNoSignOfTLS(t *testing.T) {
	e := new(exchanger)
	e.after(time.Hour, 900, -4, 60, -27) // a retained message comes with the answer to the subscription
	e.uses = 0

	e.after(time.Minute, -30, mqttAck)
	if e.uses > 0 {
		t.Error("the receipt is use")
	}
}
