// SPDX-License-Identifier: Apache-2.0

package main

// idleAndHung has the promises about what counts as activity, and about processes that hang.
var idleAndHung = []mutant{
	{"idle: a job with several steps is a heartbeat", "proxy/internal/heartbeat/pace.go",
		"p.short >= maxTimers", "false", []string{"./proxy/internal/heartbeat"}},
	{"idle: a job over SSH is a keep-alive", "proxy/internal/ssh/ssh.go",
		"t.packets > 0 && !t.bare", "false", []string{"./proxy/internal/ssh"}},
	{"idle: a trickle in bursts is a download", "proxy/internal/heartbeat/transfer.go",
		"t.shortfall+due", "due", []string{"./proxy/internal/heartbeat"}},
	{"idle: receipts are activity", "proxy/internal/heartbeat/receipts.go",
		"f.until = now + receiptTime", "", []string{"./proxy", "-run", "RecordedTraffic"}},
	{"idle: each small request after a slow answer is a receipt", "proxy/internal/heartbeat/receipts.go",
		"size == kind.size", "size <= 64", []string{"./proxy", "-run", "RecordedTraffic"}},
	{"idle: waiting for an empty queue is activity", "proxy/internal/redis/command.go",
		" && k != blocking", "", []string{"./proxy/internal/redis"}},
	{"idle: --keep-active keeps nothing", "agent/keepactive.go",
		"p.touch(s.ID)", "", []string{"./test/fleet", "-run", "KeepActive"}},
	{"idle: views count down under constant use", "agent/session/activityview.go",
		"last > s.LastActive", "false", []string{"./test/tunnels", "-run", "ViewsShowTheActivity"}},
	{"hung proxy: programs wait for its reason", "cmd/client/carry.go",
		"endEarly(cause)", "", []string{"./test/tunnels", "-run", "WhileTheProxyHangs"}},
	{"hung proxy: a far one counts as hung", "cmd/client/carry.go",
		"4 * socket.handshake", "0 * socket.handshake", []string{"./test/tunnels", "-run", "FarUserGetsTheReason"}},
	{"fuse: it never blows", "agent/enforcer/client.go",
		"Reset(fuse.Timeout)", "Reset(time.Hour)", []string{"./test/zero", "-run", "AgentIsFrozen"}},
	{"fuse: heartbeats wait for a stopped enforcer", "agent/enforcer/client.go",
		"writeIfRoom(", "writeQuietly(", []string{"./agent/enforcer", "-run", "HeartbeatsDoNotWait"}},
}
