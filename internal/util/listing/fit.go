// SPDX-License-Identifier: Apache-2.0

package listing

import "encoding/json"

// FitJSON encodes a value, and calls shorten as long as the text has more than size bytes. Shorten drops a part of the
// value, usually with DropQuarter, and reports whether it could. If it could not, the text is too long.
func FitJSON[T any](value *T, size int, shorten func(*T) bool) ([]byte, error) {
	for {
		text, err := json.Marshal(value)
		if err != nil || len(text) <= size || !shorten(value) {
			return text, err
		}
	}
}

// DropQuarter drops the last quarter of a list, rounded up. It returns how many elements that were.
func DropQuarter[T any](list *[]T) (dropped int) {
	keep := len(*list) * 3 / 4
	dropped = len(*list) - keep
	*list = (*list)[:keep]
	return dropped
}
