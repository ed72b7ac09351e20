// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"sync"
)

// pageBody is the body of a page, whose beginning can be read before anything is sent.
type pageBody struct {
	lookahead  // of the plain text
	source     *recorder
	compressed bool
}

// openPage reads the first bytes of a page.
func openPage(body io.ReadCloser, compressed bool, charset string) *pageBody {
	b := &pageBody{source: &recorder{body: body}, compressed: compressed}
	b.body = b.decode(b.source)
	b.hurry = b.source.hurry

	b.detectEncoding(charset)
	return b
}

func (b *pageBody) decode(r io.Reader) io.Reader {
	if b.compressed {
		return &inflater{source: r}
	}
	return r
}

// hasNoMarkup reports whether the page has ended, or was cut, before any tag.
func (b *pageBody) hasNoMarkup() bool {
	return b.source.err != nil && b.err != nil && !errors.Is(b.err, gzip.ErrHeader) && !bytes.ContainsRune(b.raw, '<')
}

// untouched returns the bytes of the application.
func (b *pageBody) untouched() io.ReadCloser {
	b.source.rewind()
	return readCloser{b.source, b.source.body}
}

// edited returns the page with an element at an index of its text.
func (b *pageBody) edited(at int, element string) io.ReadCloser {
	b.source.rewind()
	plain := b.decode(b.source)

	offset, encoded := b.encode(at, element)
	text := io.MultiReader(io.LimitReader(plain, int64(offset)), bytes.NewReader(encoded), plain)
	if b.compressed {
		text = &compressor{plain: text}
	}
	return readCloser{text, b.source.body}
}

type readCloser struct {
	io.Reader
	io.Closer
}

// inflater reads gzip as browsers do: it ignores a wrong checksum, a missing end, and all that follows the first
// member. A response that is cut still fails.
type inflater struct {
	source io.Reader // its errors are final
	plain  *gzip.Reader
}

func (f *inflater) Read(p []byte) (n int, err error) {
	if f.plain == nil {
		if f.plain, err = gzip.NewReader(f.source); err != nil {
			return 0, err
		}
		f.plain.Multistream(false)
	}

	n, err = f.plain.Read(p)
	if err != io.EOF && err != gzip.ErrChecksum && err != io.ErrUnexpectedEOF {
		return n, err
	}
	if n > 0 { // the next read gets the error again
		return n, nil
	}

	if _, err := io.Copy(io.Discard, f.source); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

// gzipWriters has unused writers, because each has about a megabyte.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
}}

// compressor compresses what it reads, and holds nothing back. After an error of plain, the stream has no valid end.
type compressor struct {
	plain  io.Reader
	writer *gzip.Writer // writes to out, which cannot fail
	out    bytes.Buffer
	err    error // of plain
}

func (c *compressor) Read(p []byte) (int, error) {
	for c.out.Len() == 0 && c.err == nil && len(p) > 0 {
		c.compress(p)
	}
	if c.out.Len() == 0 {
		return 0, c.err
	}
	return c.out.Read(p)
}

// compress reads once into scratch, and compresses that.
func (c *compressor) compress(scratch []byte) {
	if c.writer == nil {
		c.writer = gzipWriters.Get().(*gzip.Writer)
		c.writer.Reset(&c.out)
	}
	var n int
	n, c.err = c.plain.Read(scratch)
	_, _ = c.writer.Write(scratch[:n])
	if c.err == io.EOF {
		_ = c.writer.Close()
	} else {
		_ = c.writer.Flush()
	}
	if c.err != nil {
		gzipWriters.Put(c.writer)
	}
}
