// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/ssh"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	recordingTime     = 20 * time.Minute
	replayIdleTimeout = 3 * time.Minute
)

const severalReceipts = "several receipts in one read can have the size of a worker's result"

// looksUsed has the forgotten clients whose sessions stay, and why. docs/guides/timeouts.md names them, too.
var looksUsed = map[string]string{
	"forgotten-mongodb-changes": "it asks for more each second, like a job",
	"forgotten-nats-jetstream":  "its receipts are ordinary messages of any size",

	"forgotten-kubectl-logs-bursts":  severalReceipts,
	"forgotten-mqtt-qos1-batches":    severalReceipts,
	"forgotten-mqtt-qos1-bursts":     severalReceipts,
	"forgotten-mqtt-qos1-bursts-far": severalReceipts,
}

// outcome is what the idle timeout does to a recorded client.
type outcome struct {
	name          string
	isUsed        bool
	stays, ends   bool
	longest, last time.Duration // see replay
}

// replayAll replays real clients; see testdata/traffic/README.md. One stays if it is never idle. One ends if it has no
// activity at all in the second half, because rare activity is enough to turn a long timeout off.
func replayAll(t *testing.T, countPerson bool) (outcomes []outcome) {
	files, _ := filepath.Glob("testdata/traffic/*.txt") // fails only for a bad pattern
	if len(files) == 0 {
		t.Fatal("there are no recordings")
	}

	var forgotten, ended, used, kept int
	for _, file := range files {
		o := outcome{name: strings.TrimSuffix(filepath.Base(file), ".txt")}
		service := Service{Protocol: ProtocolTCP, CountPerson: countPerson}
		if strings.Contains(o.name, "-ssh-") {
			service.Protocol = ProtocolSSH
		}

		o.longest, o.last = replay(t, readTraffic(t, file), session.MethodBrowser, service)
		o.stays = o.longest < replayIdleTimeout
		o.ends = o.last > recordingTime/2
		o.isUsed = strings.HasPrefix(o.name, "used-")
		outcomes = append(outcomes, o)

		if o.isUsed {
			used++
		} else {
			forgotten++
		}
		if o.isUsed && o.stays {
			kept++
		}
		if !o.isUsed && o.ends {
			ended++
		}
	}

	t.Logf("%d of %d forgotten clients become idle; %d of %d clients at work stay", ended, forgotten, kept, used)
	return outcomes
}

func TestRecordedTraffic(t *testing.T) {
	for _, o := range replayAll(t, false) {
		mustEnd := !o.isUsed && looksUsed[o.name] == ""
		switch {
		case o.isUsed && !o.stays, !mustEnd && o.ends:
			t.Errorf("%s was idle for %v", o.name, o.longest)
		case mustEnd && !o.ends:
			t.Errorf("%s was still active after %v", o.name, recordingTime-o.last)
		}
	}
}

// The person has left at the start of each recording. While she is there, her input counts, and not the traffic.
func TestRecordedTrafficOfWatchedConnections(t *testing.T) {
	for _, o := range replayAll(t, true) {
		// The other download has about 240 KiB a minute, which is just too little.
		if o.name == "used-ssh-download" && !o.stays || !o.isUsed && !o.ends {
			t.Errorf("%s was idle for %v, and at the end for %v", o.name, o.longest, o.last)
		}
	}
}

func TestWhereReceiptsAreActivity(t *testing.T) {
	reads := readTraffic(t, "testdata/traffic/forgotten-amqp-consume.txt") // it has no heartbeats

	for name, c := range map[string]struct {
		method  string
		service Service
	}{
		"a machine":          {method: session.MethodToken},
		"sessions create":    {method: session.MethodControl},
		"count_keepalives":   {session.MethodBrowser, Service{CountKeepAlives: true}},
		"an opaque database": {session.MethodBrowser, Service{Protocol: ProtocolRedis}},
	} {
		if longest, _ := replay(t, reads, c.method, c.service); longest >= replayIdleTimeout {
			t.Errorf("%s: idle for %v", name, longest)
		}
	}
}

// recordedRead is a line of a recording.
type recordedRead struct {
	milliseconds int
	connection   int
	size         int // negative for the server
}

func readTraffic(t *testing.T, file string) (reads []recordedRead) {
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(content)) {
		var r recordedRead
		if _, err := fmt.Sscan(line, &r.milliseconds, &r.connection, &r.size); err != nil {
			t.Fatalf("%s: %q: %v", file, line, err)
		}
		if r.milliseconds < int(recordingTime.Milliseconds()) {
			reads = append(reads, r)
		}
	}
	return reads
}

// replay returns the longest time for which a session with this traffic was idle, and how long it is idle at the end.
func replay(t *testing.T, reads []recordedRead, method string, s Service) (longest, last time.Duration) {
	service := &service{Service: s}
	if s.Protocol == ProtocolRedis {
		service.newHandler = protocolsByName[ProtocolRedis].handlers(service)
	}

	synctest.Test(t, func(*testing.T) { // the tracker of SSH reads the time itself
		clock := new(steppedClock)
		proxy := &Proxy{cfg: Config{Clock: clock}}
		relays := map[int]*relay{}
		trackers := map[int]*ssh.Tracker{}

		advance := func(to time.Duration) {
			step := to - time.Duration(clock.Coarse())
			time.Sleep(step)
			clock.step(step)

			last = to
			for _, r := range relays {
				active := r.record.Activity.Latest(clock.Coarse(), replayIdleTimeout)
				if s.CountPerson {
					active = r.record.Activity.State().Watched.Work
				}
				last = min(last, clock.Coarse().Sub(active))
			}
			longest = max(longest, last)
		}

		for _, read := range reads {
			advance(time.Duration(read.milliseconds) * time.Millisecond)

			r := relays[read.connection]
			if r == nil {
				r = &relay{conn: &conn{proxy: proxy, service: service, record: new(session.Connection)}}
				r.session = new(session.Session)
				r.session.Method = method
				r.record.Activity.Now = clock.Coarse
				if s.CountPerson {
					r.record.Activity.Watch(0)
				}
				r.note = r.notes()
				relays[read.connection] = r
				trackers[read.connection] = ssh.NewTracker()
			}

			note := r.note[clientEnd]
			track := trackers[read.connection].FromClient
			count := r.record.Activity.NoteClient
			if read.size < 0 {
				count = r.record.Activity.NoteUpstream
				note = r.note[upstreamEnd]
				track = trackers[read.connection].FromServer
			}

			size := max(read.size, -read.size)
			if s.Protocol != ProtocolSSH {
				note(size)
				continue
			}

			count(size)
			if track(make([]byte, size)).Use == wire.Work {
				r.record.Activity.NoteUse()
			}
		}
		advance(recordingTime)
	})
	return longest, last
}
