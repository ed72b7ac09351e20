// SPDX-License-Identifier: Apache-2.0

package jsonbody

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"unicode/utf8"
)

func TestFields(t *testing.T) {
	for body, want := range map[string]string{
		`{"a":"CORP\jo C:\users\\"}`:        "[{a \"CORP\xffjo C:\xffusers\\\\\"}]",
		`{}`:                                `[]`,
		"\uFEFF { \"a\" :\n1 }\r\n":         `[{a 1}]`,
		`{"a":1,"a":{"b":1,"b":2}}`:         `[{a 1} {a {"b":1,"b":2}}]`,
		"{\"a\":\"x\\\"\n\\\\\",\n\"b\":1}": `[{a "x\"\u000a\\"} {b 1}]`,
		"{\"a\":\"\xff\"}":                  "[{a \"\xff\"}]",
	} {
		fields, err := Fields([]byte(body))
		if got := fmt.Sprintf("%s", fields); err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", body, got, err, want)
		}
	}

	for _, body := range []string{``, `null`, `[]`, `{`, `{"a"}`, `{"a":1,}`, `{}{}`, `{"act\ive":false}`,
		`{}] anything`} {
		if fields, err := Fields([]byte(body)); err == nil {
			t.Errorf("%q was accepted as %s", body, fields)
		}
	}
}

func TestTextIsExact(t *testing.T) {
	for _, c := range []struct {
		value, want string
		wantErr     error
	}{
		{``, "", nil},
		{`null`, "", nil},
		{`"\ud83d\ude00 \ufffd"`, "😀 \uFFFD", nil},
		{`"a\ud800"`, "", ErrNotUnicode},
		{"\"caf\xe9\"", "", ErrNotUnicode},
		{`17`, "", ErrNotText},
	} {
		got, err := Text(json.RawMessage(c.value))
		if got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%q: got %q, %v; want %q, %v", c.value, got, err, c.want, c.wantErr)
		}
	}
}

// FuzzFields checks that an exact text is what package encoding/json reads, too.
func FuzzFields(f *testing.F) {
	for _, seed := range []string{`{"a":"b"}`, "{\"a\":\"\n\xff\"}", `{"a":"\ud800","a":[{}]}`, `{"a":"\`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		fields, _ := Fields(body)
		for _, field := range fields {
			text, err := Text(field.Value)
			if !json.Valid(field.Value) || err == nil && (text != AnyText(field.Value) || !utf8.ValidString(text)) {
				t.Fatalf("%q has the value %q with the text %q", body, field.Value, text)
			}
		}
	})
}
