// SPDX-License-Identifier: Apache-2.0

package mysql

// textScan looks for a second statement, RETURNING, MariaDB's SET STATEMENT ... FOR, and stored functions, in text that
// comes in pieces. It also finds them in strings and inner comments, because where those end depends on the session's
// SQL mode and character set.
type textScan struct {
	active    bool // the client's next bytes are text
	skip      int  // bytes to come before the first word
	isSet     bool // the first word is SET
	semicolon bool // one has come
	last      byte
	inWord    bool     // the last byte belongs to word
	word      [24]byte // the start of the last word, in lower case
	size      int      // of that start; 0 after punctuation
}

// raisesDoubt takes the next piece of a query that has a kind so far.
func (s *textScan) raisesDoubt(p []byte, kind queryKind) bool {
	skipped := min(s.skip, len(p))
	s.skip -= skipped

	for _, c := range p[skipped:] {
		previous := s.last
		s.last = c

		if s.semicolon && c > ' ' && c != ';' {
			return true
		}
		if isInName(c) {
			s.addToWord(c)
			continue
		}

		word := s.word[:s.size]
		mayCall := c == '(' && kind == selection && len(word) > 0 && !beforeParenthesis()[string(word)]
		if mayCall || string(word) == "returning" || (s.isSet && string(word) == "statement") {
			return true
		}

		s.inWord = false
		s.semicolon = s.semicolon || c == ';'
		if c > ' ' && c != '`' && c != '"' { // a name can have quotes
			s.size = 0
		}
		if c == '/' && previous == '*' { // a comment can stand between a name and its parenthesis
			s.size = copy(s.word[:], "*/")
		}
	}
	return false
}

const lowerCase = 0x20

func isInName(c byte) bool {
	isLetter := 'a' <= c|lowerCase && c|lowerCase <= 'z'
	return isLetter || ('0' <= c && c <= '9') || c == '_' || c == '$' || c == '.' || c >= 0x80
}

func (s *textScan) addToWord(c byte) {
	if !s.inWord {
		s.inWord = true
		s.size = 0
	}
	if 'A' <= c && c <= 'Z' {
		c |= lowerCase
	}

	if s.size < len(s.word) {
		s.word[s.size] = c
		s.size++
	}
}
