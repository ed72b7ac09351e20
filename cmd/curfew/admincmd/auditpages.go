// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/text"
)

// pageStack reverses the pages of a search: they arrive newest first, and are printed oldest first. It has only the
// last page in memory, and the others in a temporary file. The zero value is ready; call close.
type pageStack[T any] struct {
	count  int // of results in all pages
	top    []T
	file   *os.File
	starts []int64 // of the pages in file
	size   int64
}

func (s *pageStack[T]) push(page []T) error {
	if len(s.top) > 0 {
		if err := s.store(s.top); err != nil {
			return cli.Hint(fmt.Errorf("store the results in a temporary file: %w", err),
				"set TMPDIR to a directory with enough free space, or search a shorter period")
		}
	}

	s.top = page
	s.count += len(page)
	return nil
}

func (s *pageStack[T]) store(page []T) (err error) {
	if s.file == nil {
		s.file, err = os.CreateTemp("", "curfew-audit-")
		if err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // so that nothing stays after a signal; Windows refuses this
	}

	encoded, err := json.Marshal(page)
	if err != nil {
		return err
	}

	s.starts = append(s.starts, s.size)
	s.size += int64(len(encoded))
	_, err = s.file.Write(encoded)
	return err
}

// each calls use for each page, the last one first.
func (s *pageStack[T]) each(use func(page []T) error) error {
	if err := use(s.top); err != nil {
		return err
	}

	for _, start := range slices.Backward(s.starts) {
		var page []T
		if err := json.NewDecoder(io.NewSectionReader(s.file, start, s.size-start)).Decode(&page); err != nil {
			return fmt.Errorf("read the results from a temporary file: %w", err)
		}
		if err := use(page); err != nil {
			return err
		}
	}
	return nil
}

func (s *pageStack[T]) close() {
	if s.file != nil {
		_ = s.file.Close()           // its content is not needed
		_ = os.Remove(s.file.Name()) // for Windows
	}
}

// printPagesAsTable aligns the columns within each page.
func printPagesAsTable[T any](w io.Writer, view searchView[T], pages *pageStack[T]) error {
	out := bufio.NewWriter(w)
	t := cli.NewTable(out, view.header...)
	return pages.each(func(page []T) error {
		for i := range page {
			t.Row(view.row(&page[i], view.people)...)
		}
		if err := t.Flush(); err != nil {
			return err
		}
		return out.Flush()
	})
}

// printPagesAsJSON prints one object, which has the results under a name, and the fields of status.
func printPagesAsJSON[T any](w io.Writer, name string, pages *pageStack[T], status api.SearchStatus) error {
	out := bufio.NewWriter(w) // Flush returns the first error of all writes
	fmt.Fprintf(out, "{\n  %q: [", name)

	separator := ""
	err := pages.each(func(page []T) error {
		if len(page) == 0 {
			return nil
		}

		list, err := indentedJSON(page, "  ")
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s%s", separator, bytes.TrimRight(list[1:len(list)-1], " \n"))
		separator = ","
		return out.Flush()
	})
	if err != nil {
		return err
	}

	if pages.count > 0 {
		fmt.Fprint(out, "\n  ")
	}
	fields, err := indentedJSON(status, "")
	if err != nil {
		return err
	}
	if string(fields) == "{}" {
		fmt.Fprint(out, "]\n}\n")
	} else {
		fmt.Fprintf(out, "],%s\n", fields[1:])
	}
	return out.Flush()
}

// indentedJSON encodes as PrintJSON does, with a prefix for each line but the first, and no newline at the end.
func indentedJSON(v any, prefix string) ([]byte, error) {
	var encoded bytes.Buffer
	enc := text.NewJSONEncoder(&encoded)
	enc.SetIndent(prefix, "  ")
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSpace(encoded.Bytes()), err
}
