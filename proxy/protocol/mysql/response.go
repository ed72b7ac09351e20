// SPDX-License-Identifier: Apache-2.0

package mysql

// Commands.
const (
	comQuit             = 0x01
	comInitDB           = 0x02
	comQuery            = 0x03
	comFieldList        = 0x04
	comProcessInfo      = 0x0a
	comProcessKill      = 0x0c
	comPing             = 0x0e
	comChangeUser       = 0x11
	comBinlogDump       = 0x12
	comStmtPrepare      = 0x16
	comStmtExecute      = 0x17
	comStmtSendLongData = 0x18
	comStmtClose        = 0x19
	comStmtReset        = 0x1a
	comStmtFetch        = 0x1c
	comBinlogDumpGTID   = 0x1e
	comResetConnection  = 0x1f
	comClone            = 0x20
	comStmtBulkExecute  = 0xfa // MariaDB
)

// expectation is what a server sends next.
type expectation uint8

const (
	nothing     expectation = iota
	onePacket               // of any kind
	resultStart             // OK, a request for a file, or the number of columns
	columns                 // definitions, up to an EOF packet
	rows                    // up to an EOF packet
	prepareOK
	definitions // of the parameters and columns of a prepared statement
	events      // of the binary log, up to an EOF packet
)

// responseTo returns how the response to a command begins.
func responseTo(command byte) expectation {
	switch command {
	case comQuit, comStmtSendLongData, comStmtClose:
		return nothing
	case comQuery, comProcessInfo, comStmtExecute, comStmtBulkExecute:
		return resultStart
	case comFieldList, comStmtFetch:
		return rows
	case comStmtPrepare:
		return prepareOK
	case comBinlogDump, comBinlogDumpGTID:
		return events
	}
	return onePacket
}

// asksForCursor reports whether a command is a COM_STMT_EXECUTE with CURSOR_TYPE_READ_ONLY.
func asksForCursor(body []byte) bool {
	const flags, readOnly = 1 + 4, 0x01
	return body[0] == comStmtExecute && len(body) > flags && body[flags]&readOnly != 0
}

// Status flags of OK and EOF packets.
const (
	inTransaction    = 0x01
	autocommit       = 0x02
	moreResultsExist = 0x08
	cursorExists     = 0x40
	psOutParams      = 0x1000
)

const (
	// responseAhead is how much of a packet response needs: an OK packet up to its status.
	responseAhead = 1 + 9 + 9 + 2
	// progressReport is the number of an ERR packet with which MariaDB reports progress.
	progressReport = 0xffff
)

// response follows the response to one command.
type response struct {
	capabilities capabilities
	expects      expectation
	cursor       bool   // the command asks for a cursor
	outParams    bool   // the rows are the OUT parameters of a procedure
	upload       bool   // the client sends a file
	hasUpload    bool   // or has sent one
	hasRows      bool   // a result set has begun
	left         uint64 // packets of definitions to come
	statement    uint32 // the ID of the statement that it has prepared, or 0
	status       uint64 // of the last result, also of an earlier response
}

func (r *response) begin(c command) {
	r.expects, r.cursor, r.outParams = responseTo(c.code), c.cursor, false
	r.hasUpload = false
	r.hasRows = false
	r.statement = 0
}

// packet takes the start of the next packet, whose body has size bytes.
func (r *response) packet(start []byte, size int) {
	f := fields{rest: start}
	first := f.fixed(1)
	switch {
	case first == errPacket:
		if f.fixed(2) != progressReport {
			r.expects, r.upload = nothing, false
			if r.status&autocommit == 0 { // an error has no status, but its statement can have begun a transaction
				r.status |= inTransaction
			}
		}
	case r.expects == onePacket:
		r.expects = nothing
	case r.expects == prepareOK:
		r.prepared(&f)
	case r.expects == definitions:
		if r.left--; r.left == 0 {
			r.expects = nothing
		}
	case first == eofPacket && size < maxBody, first == okPacket && r.expects == resultStart: // a row with 0xfe is longer
		r.end(&f, first == okPacket || r.capabilities.has(clientDeprecateEOF))
	case r.expects != resultStart:
	case first == localInfile:
		r.upload = true
		r.hasUpload = true
	case r.capabilities.has(clientDeprecateEOF):
		r.expects = rows // nothing marks the end of the columns
	default:
		r.expects = columns
	}
	r.hasRows = r.hasRows || r.expects == rows
}

// end takes an OK or EOF packet behind its first byte.
func (r *response) end(f *fields, formOfOK bool) {
	if formOfOK {
		_, _ = f.length(), f.length() // affected rows, last insert ID
	} else {
		f.fixed(2) // warnings
	}
	status := f.fixed(2)
	r.status = status
	// The cursors of a stored program set the flag, too. Its rows follow at once, and then another result.
	awaitsFetch := r.cursor && status&(cursorExists|moreResultsExist) == cursorExists
	switch {
	case r.expects == columns && !awaitsFetch:
		r.expects, r.outParams = rows, status&psOutParams != 0
	case status&moreResultsExist != 0, r.outParams: // MySQL does not announce the OK behind OUT parameters
		r.expects, r.outParams = resultStart, false
	default:
		r.expects = nothing
	}
}

// prepared takes a COM_STMT_PREPARE_OK behind its first byte.
func (r *response) prepared(f *fields) {
	r.statement, r.left = uint32(f.fixed(4)), 0
	counts := [2]uint64{f.fixed(2), f.fixed(2)}
	f.fixed(1 + 2) // a filler, warnings
	metadata := !r.capabilities.has(clientOptionalMetadata) || f.fixed(1) != 0
	for _, n := range counts {
		if metadata {
			r.left += n
		}
		if n > 0 && !r.capabilities.has(clientDeprecateEOF) {
			r.left++
		}
	}
	if r.expects = definitions; r.left == 0 {
		r.expects = nothing
	}
}
