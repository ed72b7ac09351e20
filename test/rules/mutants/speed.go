// SPDX-License-Identifier: Apache-2.0

package main

var (
	inGroupedSync = []string{"./agent/audit/trail", "-run", "Sync|Window"}
	inLargeKill   = []string{"./agent/cluster/replication", "-run", "LargeKill|Announcement"}
	inChunks      = []string{"./proxy", "-run", "LargeChunk"}
)

// shortCuts has the promises that the short cuts for speed must keep.
var shortCuts = []mutant{
	{"uploads: a large window needs no budget", "internal/net/h2limit/bodies.go",
		"b.unread >= b.free &&", "false &&", []string{"./internal/net/h2limit", "-run", "UnreadBodies"}},
	{"sync: a kill's record waits for the window", "agent/audit/trail/server.go",
		"canWait = canWait && !budgets[entries[i].class].essential", "", inGroupedSync},
	{"sync: a record is answered before it is on the disk", "agent/audit/trail/server.go",
		"\ts.w.sync()\n", "", inGroupedSync},
	{"a stop does not wait for a kill", "agent/run.go",
		"p.awaitOrders(lastOrders)", "_ = lastOrders", []string{"./test/suites/cluster", "-run", "TestStopWaitsForAKill"}},
	{"sync: the window never ends", "agent/audit/trail/server.go",
		"s.due = time.After(s.w.window)", "", inGroupedSync},
	{"sync: a crashed agent's lines stay unsynced", "agent/audit/trail/writer.go",
		"if unix.Fdatasync(int(w.file.Fd())) == nil {", "if unix.Fdatasync(-1) == nil {", inGroupedSync},
	{"large kill: a node that lacks sessions counts as done", "agent/cluster/replication/bulk.go",
		"int(reply.Covered) != len(ids)", "false", inLargeKill},
	{"large kill: nothing follows a stalled request", "agent/cluster/replication/bulk.go",
		"resume()\n\t\te.revokeEach(p, b)\n", "resume()\n", inLargeKill},
	{"large kill: ends count as stored after a failure", "internal/session/orders.go",
		"if saveErr == nil {", "if true {", []string{"./internal/session", "-run", "LargeOrder"}},
	{"many cuts: one gets the proof of another", "agent/kill/terminator/destroy.go",
		"outcomes = outcomes[n:]", "", []string{"./agent/kill/terminator", "-run", "ManyCuts"}},
	{"many cuts: records come before goodbyes", "proxy/loop.go",
		"if len(l.calls) < maxCalls {", "if len(l.calls) >= 0 {", []string{"./proxy", "-run", "AllGoodbyes"}},
	{"tunnel: a message that fills the small buffer waits for more", "internal/client/records.go",
		"d.records.noWait = true", "", []string{"./internal/client", "-run", "FillsABuffer"}},
	{"tunnel: the kernel queues megabytes for a slow program", "internal/client/localconn.go",
		"tcpstate.LimitUnsent(c, maxUnsent)", "", []string{"./internal/client", "-run", "LittleIsQueued"}},
	{"tunnel: a Mac queues megabytes for a slow program", "internal/client/localconn.go",
		"tcpstate.AwaitRoom(c.Conn)", "", []string{"./internal/client", "-run", "LittleIsQueued"}},
	{"search: a page reads blocks that it has no use for", "agent/audit/search/blocks.go",
		"var blockSize = 128", "var blockSize = 1 << 30", []string{"./agent/audit/search", "-run", "WorkOfASearch"}},
	{"search: a name beyond the limit finds no access", "agent/audit/search/blocks.go",
		" || !recorded.isComplete()", "", []string{"./agent/audit/search", "-run", "NameBeyondTheLimit"}},
	{"rest: no sweep is wanted for a deadline", "bpf/rest_linux.go",
		"err == nil && wanted == 0 &&", "err == nil &&", []string{"./bpf", "-run", "SweepIsWanted"}},
	{"chunks: large ones have no limit", "proxy/chunk.go",
		"largeChunksInUse.Add(1) > maxLargeChunks", "largeChunksInUse.Add(1) < 0", inChunks},
}
