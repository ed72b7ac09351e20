// SPDX-License-Identifier: Apache-2.0

package mysql

import "slices"

// beforeParenthesis has the usual keywords and built-in functions. Any other word before a parenthesis can be a stored
// function that writes. Its SELECT sends rows first, and commits afterwards.
var beforeParenthesis = []string{
	"", "all", "and", "as", "by", "distinct", "else", "exists", "from", "having", "in", "index", "join", "not", "on",
	"or", "over", "select", "then", "union", "using", "values", "when", "where",
	"avg", "benchmark", "cast", "coalesce", "concat", "count", "date", "get_lock", "group_concat", "if", "ifnull",
	"length", "lower", "max", "md5", "min", "now", "rand", "repeat", "round", "sleep", "substring", "sum", "upper",
}

// textScan looks for a second statement, for RETURNING and for stored functions, in text that comes in pieces. It also
// finds them in strings and comments, because where those end depends on the session's SQL mode and character set.
type textScan struct {
	active    bool     // the client's next bytes are text
	semicolon bool     // one has come
	inWord    bool     // the last byte belongs to word
	word      [16]byte // the start of the last word, in lower case
	size      int      // of that start; 0 after punctuation
}

// raisesDoubt takes the next piece of a query that has a kind so far.
func (s *textScan) raisesDoubt(p []byte, kind queryKind) bool {
	for _, c := range p {
		if s.semicolon && c > ' ' && c != ';' {
			return true
		}
		if isInName(c) {
			s.addToWord(c)
			continue
		}

		word := s.word[:s.size]
		mayCall := c == '(' && kind == selection && !slices.Contains(beforeParenthesis, string(word))
		if mayCall || string(word) == "returning" {
			return true
		}

		s.inWord = false
		s.semicolon = s.semicolon || c == ';'
		if c > ' ' && c != '`' && c != '"' { // a name can have quotes
			s.size = 0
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
