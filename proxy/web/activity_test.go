// SPDX-License-Identifier: Apache-2.0

package web

import (
	"encoding/binary"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestBurstsOfAResponseCountByTheirAverageRate(t *testing.T) {
	for pause, want := range map[time.Duration]bool{20 * time.Second: true, 8 * time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			activity := &session.Activity{Now: func() session.Instant { return 1 }}
			m := meter{activity: activity, client: true}
			note := m.download(&http.Response{ContentLength: -1})
			for range 10 {
				time.Sleep(pause)
				note(64 << 10)
				note(64 << 10)
			}

			if got := activity.LastUse() != 0; got != want {
				t.Errorf("128 KiB every %v: activity is %t", pause, got)
			}
		})
	}
}

// scriptMeter returns a function that makes the meters for the requests of a watched page, on one connection. Idle
// returns the time since their last activity, or since the start.
func scriptMeter() (next func() *meter, idle func() time.Duration) {
	start := time.Now()
	now := func() session.Instant { return session.Instant(time.Since(start)) }
	activity := &session.Activity{Now: now}
	uploads := new(transfer)

	next = func() *meter { return &meter{activity: activity, uploads: uploads} }
	idle = func() time.Duration { return now().Sub(activity.LastUse()) }
	return next, idle
}

func TestUploadsOfAScriptCountByTheirRate(t *testing.T) {
	const chunk = 100 << 10
	for pause, want := range map[time.Duration]bool{time.Second: true, 20 * time.Second: true, 30 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			next, idle := scriptMeter()
			for range 10 * time.Minute / pause {
				time.Sleep(pause)
				next().upload(chunk)
			}

			if got := idle() < time.Minute; got != want {
				t.Errorf("100 KiB every %v: idle for %v", pause, idle())
			}
		})
	}
}

func TestOnlyLongDownloadsOfAScriptCount(t *testing.T) {
	attachment := http.Header{"Content-Disposition": {"attachment"}}
	events := http.Header{"Content-Type": {"text/event-stream"}}
	for _, tc := range []struct {
		name     string
		response http.Response
		lasts    time.Duration // each response; the next follows at once
		rate     int           // in bytes a second
		want     bool
	}{
		{"a file", http.Response{ContentLength: 1 << 30}, 10 * time.Minute, 5 << 10, true},
		{"an attachment", http.Response{ContentLength: -1, Header: attachment}, 10 * time.Minute, 5 << 10, true},
		{"a trickle", http.Response{ContentLength: 1 << 30}, 10 * time.Minute, 3 << 10, false},
		{"polls with large answers", http.Response{ContentLength: 30 << 20}, 30 * time.Second, 1 << 20, false},
		{"an endless answer", http.Response{ContentLength: -1}, 10 * time.Minute, 1 << 20, false},
		{"an event stream", http.Response{ContentLength: 1 << 30, Header: events}, 10 * time.Minute, 1 << 20, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			next, idle := scriptMeter()
			for range 10 * time.Minute / tc.lasts {
				note := next().download(&tc.response)
				for range tc.lasts / time.Second {
					time.Sleep(time.Second)
					note(tc.rate)
				}
			}

			if got := idle() < 10*time.Minute; got != tc.want {
				t.Errorf("%s: idle for %v", tc.name, idle())
			}
		})
	}
}

// application counts the bytes that are read from it, and drops what is written.
type application struct {
	io.ReadWriteCloser
	activity *session.Activity
}

func (a application) Read(p []byte) (int, error) {
	a.activity.NoteUpstream(len(p))
	return len(p), nil
}

func (a application) Write(p []byte) (int, error) {
	a.activity.NoteClient(len(p))
	return len(p), nil
}

func TestWhatIsATransferInAWatchedTunnel(t *testing.T) {
	const large = 30 << 10
	message := func(size uint16) []byte {
		header := binary.BigEndian.AppendUint16([]byte{0x82, 0xfe}, size)
		return append(header, make([]byte, 4+int(size))...) // with a mask
	}
	exchange := func(sent, received uint16) func(*meter) {
		return func(m *meter) {
			socket := newWebsocket(application{activity: m.activity}, m)
			_, _ = socket.Write(message(sent)) // neither can fail
			_, _ = socket.Read(make([]byte, received))
		}
	}
	answerAndPoll := func(kind string) func(*meter) {
		return func(m *meter) {
			note := m.download(&http.Response{ContentLength: large, Header: http.Header{"Content-Type": {kind}}})
			m.activity.NoteUpstream(large)
			note(large)
			m.await()(true)
		}
	}

	for name, c := range map[string]struct {
		step func(*meter) // each second
		want bool
	}{
		"a feed with the client's receipts":    {exchange(200, large), false},
		"an upload with the server's receipts": {exchange(large, 200), true},
		"events between polls":                 {answerAndPoll("text/event-stream"), false},
		"files between polls":                  {answerAndPoll("application/zip"), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			activity := &session.Activity{Now: func() session.Instant { return session.Instant(time.Since(start)) }}
			activity.Watch(0)
			activity.Follow(true)

			for range 300 {
				time.Sleep(time.Second)
				c.step(&meter{activity: activity, client: true})
			}

			if got := activity.State().Watched.Work != 0; got != c.want {
				t.Errorf("%s: a transfer is %t", name, got)
			}
		})
	}
}
