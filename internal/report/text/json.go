// SPDX-License-Identifier: Apache-2.0

package text

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"unicode"
)

// NewJSONEncoder returns an encoder whose output cannot change a terminal. It writes marks for the direction of text
// and all control characters as escapes, so programs still read the exact text.
func NewJSONEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(jsonWriter{w}) }

// jsonWriter escapes what package json leaves as it is. An encoder writes whole values, so no character is split.
type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	if !slices.ContainsFunc(p, func(b byte) bool { return b > '~' }) {
		return j.w.Write(p)
	}

	var out bytes.Buffer
	for _, r := range string(p) {
		if r > '~' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	if _, err := out.WriteTo(j.w); err != nil {
		return 0, err
	}
	return len(p), nil
}
