// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// startRenumbering relays connections to a MySQL server, and greets them all with one ID of its own.
func startRenumbering(t *testing.T, server string, id uint32) (addr string) {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { l.Close() })

	relay := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", server)
		if err != nil {
			return
		}
		defer upstream.Close()

		greeting := make([]byte, 1024)
		n, _ := upstream.Read(greeting)
		_, afterVersion, _ := bytes.Cut(greeting[4:], []byte{0})
		binary.LittleEndian.PutUint32(afterVersion, id)
		go io.Copy(client, io.MultiReader(bytes.NewReader(greeting[:n]), upstream))
		_, _ = io.Copy(upstream, client)
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go relay(client)
		}
	}()
	return l.Addr().String()
}

// testKillBehindAPooler has a pooler whose ID is that of a stranger at the server.
func testKillBehindAPooler(t *testing.T, f *fixture) {
	stranger := f.directClient().open(t)
	stranger.send(t, "SELECT concat('id=', connection_id(), '.');")
	id, _ := strconv.Atoi(stranger.waitFor(t, `id=(\d+)\.`)[1])

	s := service{name: "pooled", upstream: startRenumbering(t, f.db.Addr, uint32(id))}
	c := f.startAgent(t, harness.Config{}, s).newClient(t, cell{ownPort, s})
	release := f.blockWrites(t)
	c.beginWrite(t)

	c.wantKill(t, exitLeft, 1)
	release(1)
	if f.ask(t, "SELECT count(*) FROM information_schema.processlist WHERE id = "+strconv.Itoa(id)) != "1" {
		t.Error("the stranger's connection was ended")
	}
}

// testKillUnderLoad has requests and answers on their way when the gate shuts. That is no reason for "may still run".
func testKillUnderLoad(t *testing.T, f *fixture) {
	for _, at := range []cell{{ownPort, plainService}, {localPort, f.services[1]}} {
		c := f.newClient(t, at)
		c.open(t, `\echo begun`, `\o /dev/null`, "COPY (SELECT generate_series(1, 1000000000)) TO STDOUT").waitFor(t, "begun")
		for range 3 {
			p := c.open(t)
			p.send(t, `SELECT 'begun' \watch 0.001`)
			p.waitFor(t, "begun")
		}
		c.wantKill(t, 0, 0)
	}
}

// testCaughtCancel has a statement that succeeds in spite of its cancel. It is over, but the kill has not cancelled it.
//
// PostgreSQL signals a backend twice for one request: by its PID, and by its process group. Now and then the second signal
// comes after the handler, and does cancel the statement. So the table says which count is right.
func testCaughtCancel(t *testing.T, f *fixture) {
	f.ask(t, f.reset)
	c := f.newClient(t, cell{ownPort, plainService})
	c.open(t, "DO $$ BEGIN "+sqlWrite+"; "+
		"BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); EXCEPTION WHEN query_canceled THEN END; END $$").
		waitFor(t, "begun")

	kill, res := c.agent.KillJSON(t, c.session)
	committed := f.ask(t, f.written)
	if res.Code != 0 || committed != strconv.Itoa(1-kill.StatementsCancelled) {
		t.Errorf("committed: %s; %+v", committed, res)
	}
}
