// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// maxPipeline limits the commands without a complete response. Further ones wait in the proxy.
const maxPipeline = 64

// replicaAck begins the packets with which a semi-synchronous replica acknowledges events.
const replicaAck = 0xef

// noAttributes begins a COM_QUERY without query attributes, if the connection can have them.
var noAttributes = []byte{0, 1}

// command is a command without a complete response.
type command struct {
	code   byte
	use    wire.Use
	next   sequence // of the next packet of its response
	cursor bool     // it asks for a cursor
	kind   queryKind
}

// tracker implements wire.Tracker.
type tracker struct {
	service *Service
	aliases Aliases
	backend wire.Backend
	lost    bool // the packets are not what the protocol says, so a statement may run at any time

	clientLeft   int // bytes of the client's present packet to come
	clientBody   int // the size of its body
	clientUse    wire.Use
	clientNext   sequence // the number of its next packet, unless that begins a command
	clientGoesOn bool     // its next packet continues this one
	clientAsks   bool     // its command has a response
	text         textScan

	start        [headerSize + responseAhead]byte // of the server's present packet
	have         int                              // bytes of that packet so far
	serverGoesOn bool

	queue       [maxPipeline]command
	head, count int
	working     int      // commands in queue that are not keep-alives
	response    response // to queue[head]

	succeeded   bool // the last response has not ended with an error
	locksTables bool // since LOCK TABLES
	locksByName bool // the client has called GET_LOCK

	keepAlive     uint32               // the ID of the last prepared keep-alive
	preparedUse   wire.Use             // of the last COM_STMT_PREPARE
	preparedKind  queryKind            // likewise
	preparedKinds map[uint32]queryKind // by ID

	userChange
	relogin *relogin // nil without an account
}

func newTracker(s *Service, aliases Aliases, srv *server, c credentials) *tracker {
	return &tracker{
		service: s, aliases: aliases, backend: srv.backend(), relogin: srv.relogin,
		response: response{capabilities: c.capabilities}, auth: srv.auth, collation: c.collation,
	}
}

// errLostAccount ends a connection with an account on which the tracker could miss a COM_CHANGE_USER.
var errLostAccount = &wire.AccountError{Message: "this connection's packets are out of order", Hint: "Connect again."}

// FromClient implements wire.Tracker.
func (t *tracker) FromClient(p []byte) wire.Step {
	s := t.stepClient(p)
	if t.lost && t.hasAccount() {
		return wire.Step{Err: errLostAccount}
	}
	return s
}

func (t *tracker) hasAccount() bool { return t.backend.Login }

func (t *tracker) stepClient(p []byte) wire.Step {
	switch {
	case t.lost:
		return wire.Step{Pass: len(p)}
	case t.clientLeft > 0:
	case len(p) < headerSize:
		return wire.Step{}
	case t.relogin != nil && t.relogin.pending:
		return t.continueRelogin(p)
	case t.changing:
		return t.proofFromClient(p)
	case t.clientGoesOn, t.response.upload:
		return t.continueCommand(p)
	default:
		return t.beginCommand(p)
	}
	return t.passClient(p)
}

// continueCommand handles a further packet of a long command or of an upload. P has at least its header.
func (t *tracker) continueCommand(p []byte) wire.Step {
	size, number := bodySize(p), sequence(p[3])
	if number != t.clientNext { // MariaDB then reads the packet's body as commands
		t.lost = true
		return wire.Step{Pass: len(p)}
	}
	if t.clientAsks && t.count > 0 {
		t.queue[(t.head+t.count-1)%maxPipeline].next = number + 1
	}
	t.response.upload = t.response.upload && (t.clientGoesOn || size > 0)
	t.beginPacket(p, wire.Work)
	return t.passClient(p)
}

func (t *tracker) beginPacket(p []byte, use wire.Use) {
	t.clientLeft, t.clientGoesOn, t.clientUse = headerSize+bodySize(p), bodySize(p) == maxBody, use
	t.clientBody = bodySize(p)
	t.clientNext = sequence(p[3] + 1)
}

func (t *tracker) passClient(p []byte) wire.Step {
	n := min(len(p), t.clientLeft)
	header := max(t.clientLeft-t.clientBody, 0)
	t.clientLeft -= n
	t.scanText(p[header:n])
	return wire.Step{Pass: n, Use: t.clientUse}
}

// beginCommand handles the first packet of a command. P has at least its header.
func (t *tracker) beginCommand(p []byte) wire.Step {
	size := bodySize(p)
	ahead := min(size, wire.MaxKeepAlive)
	if len(p) < headerSize+ahead {
		return wire.Step{}
	}
	body := p[headerSize:][:ahead]
	switch {
	case size > 0 && body[0] == replicaAck && t.response.expects == events:
		t.beginPacket(p, wire.KeepAlive)
		return t.passClient(p)
	case size == 0, p[3] != 0, body[0] == comClone:
		t.lost = true
		return wire.Step{Pass: len(p)}
	case t.count == maxPipeline, t.count > 0 && body[0] == comChangeUser,
		t.hasAccount() && t.mayAskForFile(): // the server would take the command for the upload
		return wire.Step{Wait: true}
	case body[0] == comChangeUser:
		return t.beginChange(p)
	}
	use := wire.Work
	if size == ahead && t.isKeepAlive(body) {
		use = wire.KeepAlive
	}
	t.push(body, use)
	if size == ahead {
		if translated := t.translateKill(body); translated != nil {
			return wire.Step{Drop: headerSize + size, Send: new(sequence).frame(translated), Use: use}
		}
	}
	t.beginPacket(p, use)
	return t.passClient(p)
}

func (t *tracker) mayAskForFile() bool {
	return t.response.capabilities.has(clientLocalFiles) && t.statements() > 0
}

func (t *tracker) isKeepAlive(body []byte) bool {
	switch body[0] {
	case comPing, comQuit, comStmtClose, comStmtReset, comResetConnection:
		return true
	case comQuery:
		return wire.IsKeepAlive(t.queryText(body))
	case comStmtPrepare:
		return wire.IsKeepAlive(body[1:])
	case comStmtExecute:
		id := statementID(body)
		return id == t.keepAlive || id == lastPrepared && t.preparedUse == wire.KeepAlive
	}
	return false
}

// queryText returns the text of a COM_QUERY, behind its attributes if it has some.
func (t *tracker) queryText(body []byte) []byte {
	if t.response.capabilities.has(clientQueryAttributes) {
		return bytes.TrimPrefix(body[1:], noAttributes)
	}
	return body[1:]
}

// push adds a command to the queue, if it has a response.
func (t *tracker) push(body []byte, use wire.Use) {
	code := body[0]
	t.beginText(body)
	if code == comQuery || code == comStmtPrepare {
		t.noteLocks(t.queryText(body))
	}
	if code == comStmtClose {
		delete(t.preparedKinds, statementID(body))
	}

	if t.clientAsks = responseTo(code) != nothing; !t.clientAsks {
		return
	}
	if code == comStmtPrepare {
		t.preparedUse = use
	}
	if use == wire.Work {
		t.working++
	}
	t.queue[(t.head+t.count)%maxPipeline] = command{code, use, 1, asksForCursor(body), t.kindOf(body)}
	if t.count++; t.count == 1 {
		t.response.begin(t.queue[t.head])
	}
}

// pop removes the command whose response is complete.
func (t *tracker) pop() {
	c := t.queue[t.head]
	if c.code == comStmtPrepare && t.response.statement != 0 {
		t.notePrepared(t.response.statement, c.kind)
	}

	if c.use == wire.Work {
		t.working--
	} else if c.code == comStmtPrepare {
		t.keepAlive = t.response.statement
	}
	if t.head, t.count = (t.head+1)%maxPipeline, t.count-1; t.count > 0 {
		t.response.begin(t.queue[t.head])
	}
}

// FromServer implements wire.Tracker.
func (t *tracker) FromServer(p []byte) wire.Step {
	if t.changing {
		return t.proofFromServer(p)
	}
	s := wire.Step{Pass: len(p)}
	if t.response.expects == events {
		s.Use = wire.Push
	} else if t.working > 0 {
		s.Use = wire.Work
	}
	for len(p) > 0 && !t.lost {
		if t.have < len(t.start) {
			copy(t.start[t.have:], p)
		}
		size := bodySize(t.start[:]) // any value will do while the header is incomplete
		if t.have+len(p) < headerSize+size {
			t.have += len(p)
			break
		}
		p, t.have = p[headerSize+size-t.have:], 0
		t.serverPacket(t.start[headerSize:][:min(size, responseAhead)], size)
	}
	return s
}

// serverPacket notes a complete packet of the server.
func (t *tracker) serverPacket(start []byte, size int) {
	continued := t.serverGoesOn
	t.serverGoesOn = size == maxBody
	failure := size > 0 && start[0] == errPacket
	if t.count == 0 { // a server says why it disconnects, and nothing else by itself
		t.lost = !failure
		return
	}
	// Each response counts its packets anew, so a wrong number shows that the end of one was misjudged. An error can
	// cross the client's packets, and a replica's acknowledgements restart the count.
	if sequence(t.start[3]) != t.queue[t.head].next && !failure && t.response.expects != events {
		t.lost = true
		return
	}
	t.queue[t.head].next = sequence(t.start[3] + 1)
	if !continued {
		uploading := t.response.upload
		t.response.packet(start, size)
		if t.response.upload && !uploading {
			t.clientNext = t.queue[t.head].next
			t.lost = t.count > 1 || !t.clientAsks // the server reads a later command as the upload
		}
	}
	if t.response.expects == nothing {
		t.succeeded = !failure
		t.pop()
	}
}

// State implements wire.Tracker.
func (t *tracker) State() wire.State {
	switch {
	case t.lost:
		return wire.Unknown
	case t.working > 0 && t.response.expects != events && !t.response.upload:
		return wire.Busy
	}
	return wire.Idle
}

// Goodbye implements wire.Tracker. The error must have the sequence number that the client expects.
func (t *tracker) Goodbye(n wire.Notice) []byte {
	var next sequence
	switch {
	case t.lost, t.have > 0, t.serverGoesOn:
		return nil
	case t.changing:
		next = t.toClient
	case t.count > 0:
		next = t.queue[t.head].next
	}
	return next.frame(connectionKilled.body(n.String()))
}
