// SPDX-License-Identifier: Apache-2.0

package redis

import "math"

// replies follows the replies of a server. A reply is a line, which can announce a string or more replies.
type replies struct {
	line   [24]byte // the start of an incomplete line: its type and a number
	have   int      // length of the incomplete line, also beyond the array
	skip   int      // remaining bytes of a string, with the end of its line
	nested int      // replies that belong to the present one and have not begun

	// Of the present reply:
	typ      byte          // its first byte
	stamped  bool          // a digit follows, as in the lines of MONITOR
	hasData  bool          // it is a string, a list or a map, and not null
	lines    int           // so far
	word     [maxWord]byte // the start of its first element, if that is a string
	wordSize int
	last     int // the number in its last line
}

// label returns the start of the first element of a list, with the end of its line.
func (r *replies) label() []byte { return r.word[:r.wordSize] }

// follow takes the next bytes of the server up to the end of a reply, and returns the others.
func (r *replies) follow(p []byte) (rest []byte) {
	if r.between() {
		r.hasData = false
	}
	for len(p) > 0 {
		if r.skip > 0 {
			n := min(len(p), r.skip)
			if r.lines == 2 {
				r.wordSize += copy(r.word[r.wordSize:], p[:n])
			}
			p, r.skip = p[n:], r.skip-n
		} else {
			c := p[0]
			if p = p[1:]; r.have < len(r.line) {
				r.line[r.have] = c
			}
			if r.have++; c != '\n' {
				continue
			}
			r.begin(r.line[:min(r.have, len(r.line))])
			r.have = 0
		}
		if r.between() {
			break
		}
	}
	return p
}

// between reports whether the last reply is complete.
func (r *replies) between() bool { return r.have == 0 && r.skip == 0 && r.nested == 0 }

// begin handles the first line of a reply.
func (r *replies) begin(line []byte) {
	if r.nested == 0 {
		r.typ, r.lines, r.wordSize = line[0], 0, 0
		r.stamped = len(line) > 1 && '0' <= line[1] && line[1] <= '9'
	} else if line[0] != '>' { // Redis 7.0 puts pushes between the results of EXEC
		r.nested--
	}
	n, ok := number(line)
	if r.lines == 0 {
		r.hasData = ok && (r.typ == '$' || r.typ == '*' || r.typ == '%')
	}
	r.lines, r.last = r.lines+1, n
	switch line[0] {
	case '$', '=', '!': // strings
		if ok {
			r.skip = n + len("\r\n")
		} else if line[1] == '?' { // a streamed string: no server sends one
			r.skip = math.MaxInt
		}
	case '*', '~', '>': // lists
		r.nested += n
	case '%': // a map
		r.nested += 2 * n
	case '|': // attributes of the reply that follows
		r.nested += 2*n + 1
	}
}

// maxDigits limits lengths and counts, so that their sums do not overflow.
const maxDigits = 11

// number returns the number between the type of a line and its end. It returns 0 and false for a negative one, too.
func number(line []byte) (n int, ok bool) {
	if len(line) < len("$0\r\n") || len(line) > len("$\r\n")+maxDigits {
		return 0, false
	}
	for _, c := range line[1 : len(line)-2] {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, true
}
