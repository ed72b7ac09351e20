// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"testing"
)

// Any text either loads as a valid configuration, or returns problems that all have a position.
func FuzzParse(f *testing.F) {
	for _, m := range mistakes {
		f.Add([]byte(m.text))
	}
	for _, form := range forms {
		f.Add([]byte(form.text))
	}
	f.Add([]byte(minimal))
	f.Add([]byte("a: &a [*a, *a]\n"))
	f.Add([]byte("? {a: b}\n: [c]\n"))
	f.Add([]byte("services: [{name: a, upstream: 'a:1', allow: >\n  BAD}]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		c, err := parse("f.yaml", "/", text, noFiles)
		if err == nil {
			return
		}
		var ps Problems
		if c != nil || !errors.As(err, &ps) || len(ps) == 0 {
			t.Fatalf("%v, %#v", c, err)
		}
		lines := newDocument("", string(text)).lines
		for _, p := range ps {
			if p.Message == "" || p.Line < 0 || p.Line > len(lines)+1 || p.Line > 0 && p.Column < 1 {
				t.Fatalf("%+v in a file of %d lines", p, len(lines))
			}
			_ = p.Error()
		}
	})
}
