// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/text/encoding/unicode"
)

const plainTag = `<script src="/.curfew/bar.js" data-added=""></script>`

// insert returns a page with the script, if it has a place for that.
func (p page) insert(body io.Reader) io.Reader {
	b := openPage(io.NopCloser(body), false, p.charset)
	if at, found := p.place(&b.lookahead); found {
		return b.edited(at, p.tag)
	}
	return b.untouched()
}

// checkPlace edits a page in which ^ marks the place of the script. The page arrives at once, and byte by byte.
func checkPlace(t *testing.T, p page, marked string, encode func(string) string) {
	t.Helper()
	p.tag = plainTag
	in, want := encode(strings.Replace(marked, "^", "", 1)), encode(strings.Replace(marked, "^", plainTag, 1))
	for _, body := range []io.Reader{strings.NewReader(in), iotest.OneByteReader(strings.NewReader(in))} {
		if got, err := io.ReadAll(p.insert(body)); err != nil || string(got) != want {
			t.Errorf("%.200q becomes %.200q, %v", marked, got, err)
		}
	}
}

func TestPlaceOfTheScript(t *testing.T) {
	same, filler := func(text string) string { return text }, strings.Repeat("x", 950)
	for _, marked := range []string{
		"", "^hello", "^<p>a", "<!doctype html>^", "<!DOCTYPE html>\n<!-- a -->\n^<title>a</title>",
		" \n^hello", "<\x00p\x00>\x00", "<!--\x1b$B--><head>", "<html>^<header>a</header>",
		"\ufeff<!-- <head> -->\n<!doctype html>\n<html a='>'>\n<HEAD b=\"<head>\">^<script>1</script>",
		`<?xml version="1.0"?><!doctype html><head>^<meta charset=utf-8>`,
		"<!doctype html><head><title>" + filler + "</title><meta charset=utf-8>^<title>",
		"<head><script>" + filler[:930] + "</script><meta http-equiv=Content-Type content=charset=gbk>^",
		"<head>^<base href=//a.test><title>" + filler + "</title><meta charset=utf-8>",
		"<head>^<title>" + filler + filler + "</title><meta charset=utf-8>",
		"<!--" + strings.Repeat(filler, 40) + "--><!doctype html><head>",
	} {
		checkPlace(t, page{}, marked, same)
	}
	checkPlace(t, page{charset: "utf-8"}, "<head>^<title>"+filler+"</title><meta charset=utf-8>", same)
	checkPlace(t, page{xml: true}, `<?xml version="1.0"?><!DOCTYPE html [<!ENTITY a "b">]><html><head>^</head>`, same)
	checkPlace(t, page{xml: true}, `<html><body/></html>`, same)
	orders := map[string]unicode.Endianness{"utf-16": unicode.LittleEndian, "utf-16be": unicode.BigEndian}
	for charset, order := range orders {
		encode := func(text string) string {
			text, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().String(text) // it is valid
			return text
		}
		checkPlace(t, page{charset: charset}, "<!--\u3e3c😀--><!doctype html><head>^é", encode)
		checkPlace(t, page{charset: "utf-8"}, "\ufeff<!doctype html><head>^é", encode)
	}
}

func headersOf(lines string) http.Header {
	h := http.Header{}
	for line := range strings.Lines(lines) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), ": "); found {
			h.Add(name, value)
		}
	}
	return h
}

// exchange edits a request and its response. Headers are given as lines.
func exchange(method, asked string, status int, answered string, body io.Reader) (http.Header, *http.Response) {
	h, resp, _ := exchangeAt("/", method, asked, status, answered, body)
	return h, resp
}

func exchangeAt(target, method, asked string, status int, answered string, body io.Reader) (
	http.Header, *http.Response, obstacle) {
	req := httptest.NewRequest(method, target, nil)
	req.Host, req.Header = "app.test:8443", headersOf(asked)
	if body == nil {
		body = strings.NewReader("<head>")
	}

	resp := &http.Response{StatusCode: status, Header: headersOf(answered), ContentLength: -1, Body: io.NopCloser(body)}
	why := prepareForBar(req, req.Header).editResponse(resp)
	return req.Header, resp, why
}

const (
	inTab  = "Sec-Fetch-Dest: document\n"
	isHTML = "Content-Type: text/html\n"
)

func TestOnlyPagesThatAreShownGetTheScript(t *testing.T) {
	const forwarded = "Sec-Fetch-Dest: empty\nAccept: text/html,*/*\n" // by a service worker
	for _, c := range []struct {
		method, asked string
		status        int
		answered      string
		want          bool
	}{
		{"GET", inTab, 200, isHTML + "Content-Length: 6", true}, {"POST", inTab, 500, isHTML, true},
		{"GET", inTab, 200, "Content-Type: application/xhtml+xml; charset=utf-8", true},
		{"GET", "", 200, isHTML, false}, {"GET", "Sec-Fetch-Dest: empty", 200, isHTML, false},
		{"GET", "Sec-Fetch-Dest: iframe", 200, isHTML, true}, {"HEAD", inTab, 200, isHTML, false},
		{"GET", forwarded + "Sec-Fetch-Mode: navigate", 200, isHTML, true},
		{"GET", forwarded + "Sec-Fetch-Mode: same-origin\nUpgrade-Insecure-Requests: 1", 200, isHTML, true},
		{"GET", forwarded + "Sec-Fetch-Mode: cors", 200, isHTML, false},
		{"GET", "Sec-Fetch-Dest: empty\nSec-Fetch-Mode: navigate", 200, isHTML, false}, // a download in Chromium
		{"GET", inTab + "Cookie: __Host-curfew-download=%2F", 200, isHTML, false},
		{"GET", inTab + "Cookie: __Host-curfew-download=%2Fother", 200, isHTML, true},
		{"GET", inTab, 206, isHTML, false}, {"GET", inTab, 304, isHTML, false},
		{"GET", inTab, 200, "Content-Type: text/plain", false},
		{"GET", inTab, 200, isHTML + "Content-Disposition: attachment; filename=a.html", false},
		{"GET", inTab, 200, isHTML + "Content-Encoding: br", false},
		{"GET", inTab, 200, isHTML + "Cache-Control: private, no-transform", false},
	} {
		_, resp := exchange(c.method, c.asked, c.status, c.answered, strings.NewReader("<head>"))
		got, err := io.ReadAll(resp.Body)
		if err != nil || (string(got) != "<head>") != c.want || resp.Header.Get("Content-Length") != "" {
			t.Errorf("%+v: %q, %v, %v", c, got, resp.Header, err)
		}
	}
}

func TestCachesTellThePagesApart(t *testing.T) {
	const date = "Mon, 02 Jan 2006 15:04:05 GMT"
	for validator, want := range map[string]string{
		`ETag: "a"`: `"a"`, `ETag: W/"a"`: `W/"a"`, "ETag: a": "a", "Last-Modified: " + date: "",
	} {
		_, first := exchange("GET", inTab, 200, isHTML+validator, nil)
		tag := first.Header.Get("ETag")
		if tag == want || first.Header.Get("Vary") != "Sec-Fetch-Dest, Sec-Fetch-Mode" {
			t.Errorf("%s: %v", validator, first.Header)
		}
		asked, again := exchange("GET", inTab+"If-Modified-Since: "+date+"\nIf-None-Match: "+tag, 304, validator, nil)
		if asked.Get("If-None-Match") != want || asked.Get("If-Modified-Since") != date ||
			again.Header.Get("ETag") != tag {
			t.Errorf("%s: the application gets %v, and the browser %v", validator, asked, again.Header)
		}
	}
	asked, _ := exchange("GET", inTab+"If-Modified-Since: "+date+"\nIf-None-Match: \"a\"", 200, "", nil)
	if asked["If-None-Match"] != nil || asked["If-Modified-Since"] != nil {
		t.Errorf("a copy without the script can be confirmed: %v", asked)
	}
}

func TestOtherFilesAreRevalidated(t *testing.T) {
	for _, step := range []struct{ kind, want string }{
		{"text/plain", ""}, {"text/plain", `"a"`}, {"text/html", `"a"`}, {"text/html", ""},
	} {
		asked, _, _ := exchangeAt("/"+t.Name(), "GET", inTab+`If-None-Match: "a"`, 200, "Content-Type: "+step.kind, nil)
		if got := asked.Get("If-None-Match"); got != step.want {
			t.Errorf("%+v: the application gets %q", step, got)
		}
	}
}

func TestScriptViolatesNoPolicy(t *testing.T) {
	const csp, out = "Content-Security-Policy: ", "no script"
	for _, c := range []struct {
		headers, want string // want is what follows data-added
		why           obstacle
	}{
		{csp + "default-src 'self' 'nonce-YQ=='", `"" nonce="YQ=="`, ""},
		{csp + "style-src 'nonce-a'", `""`, ""},
		{csp + "default-src 'nonce-a'; Script-Src 'SELF'; connect-src *", `""`, ""},
		{csp + "img-src *, script-src 'nonce-a'; script-src-elem 'nonce-b' 'strict-dynamic'", `"" nonce="b"`, ""},
		{csp + "script-src https://app.test:8443; connect-src *.test:*", `""`, ""},
		{csp + "require-trusted-types-for 'script'", `"trusted-types"`, ""},
		{csp + "sandbox allow-scripts allow-same-origin", `""`, ""},

		{csp + `script-src 'nonce-a"b'`, out, byPolicy},
		{csp + "script-src 'self' 'sha256-YQ==' 'strict-dynamic'", out, byPolicy},
		{csp + "script-src 'nonce-a', script-src 'nonce-b'", out, byPolicy},
		{csp + "script-src https://app.test:8443/js/", out, byPolicy},
		{csp + "script-src app.test", out, byPolicy},
		{csp + "connect-src https://api.test", out, byPolicy},
		{"Content-Security-Policy-Report-Only: script-src 'sha256-YQ=='", out, byPolicy},
		{"Integrity-Policy: blocked-destinations=(script)", out, byPolicy},

		// These pages can't poll.
		{csp + "default-src 'none'", out, ""}, {csp + "sandbox", out, ""}, {csp + "sandbox allow-scripts", out, ""},
		{csp + "script-src 'self'; connect-src 'none'", out, ""},
	} {
		_, resp, why := exchangeAt("/", "GET", inTab, 200, isHTML+c.headers, nil)
		body, _ := io.ReadAll(resp.Body)
		_, got, added := strings.Cut(strings.TrimSuffix(string(body), "></script>"), "data-added=")
		if !added {
			got = out
		}
		if got != c.want || why != c.why {
			t.Errorf("%s: %s, obstacle %q", c.headers, body, why)
		}
	}
}

func TestPagesWithoutTheScriptHaveACause(t *testing.T) {
	const fixed = isHTML + "Cache-Control: no-transform"
	for _, c := range []struct {
		headers, body string
		want          obstacle
	}{
		{fixed, "<head><script src=/app.js></script>", byNoTransform},
		{fixed, "<head><script>1</script><script src='/.curfew/bar.js'></script>", ""},
		{isHTML + "Content-Encoding: br", "x", byEncoding},
		{isHTML + "Content-Encoding: gzip", "<!doctype html><head>", byEncoding},
		{"", "<!doctype html><head>", byType},
		{"", "just text", ""}, {"", "<svg xmlns='http://www.w3.org/2000/svg'/>", ""},
		{isHTML + "Content-Security-Policy: script-src 'sha256-YQ=='", "<script src=/.curfew/bar.js></script>", byPolicy},
		{"Content-Type: application/xhtml+xml", "<html><body/></html>", byMarkup},
		{isHTML, "\n", ""},
		{"Content-Type: image/png\nCache-Control: no-transform", "x", ""},
	} {
		_, resp, why := exchangeAt("/", "GET", inTab, 200, c.headers+"\nETag: a", strings.NewReader(c.body))
		got, err := io.ReadAll(resp.Body)
		if why != c.want || err != nil || string(got) != c.body || resp.Header.Get("ETag") != "a" {
			t.Errorf("%+v: obstacle %q, %q, %v, %v", c, why, got, resp.Header, err)
		}
	}
}

// What the application has sent arrives without more, and a page that is cut does not look complete.
func TestPagesAreStreamed(t *testing.T) {
	for _, start := range []string{"<!doctype html>^working", "<head>^</head><body>"} {
		var sent bytes.Buffer
		w := gzip.NewWriter(&sent)
		_, _ = io.WriteString(w, strings.Replace(start, "^", "", 1)) // to a buffer
		_ = w.Flush()
		cut, waited := errors.New("cut"), false
		stall := readerFunc(func([]byte) (int, error) { waited = true; return 0, cut })
		asked, resp := exchange("GET", inTab+"Accept-Encoding: gzip, br, zstd", 200, isHTML+"Content-Encoding: gzip",
			io.MultiReader(&sent, stall))
		plain, err := gzip.NewReader(resp.Body)
		if err != nil || asked.Get("Accept-Encoding") != "gzip" {
			t.Fatal(err, asked)
		}
		want := strings.Replace(start, "^", plainTag, 1)
		got := make([]byte, len(want))
		if _, err := io.ReadFull(plain, got); err != nil || string(got) != want || waited {
			t.Errorf("%q, %v; waited for more: %t", got, err, waited)
		}
		if _, err := io.ReadAll(plain); !errors.Is(err, cut) {
			t.Errorf("the end: %v", err)
		}
	}
}

// A page that pauses in its head arrives, although more of the head could change the script's place, or have the script.
func TestPausedPagesAreNotHeld(t *testing.T) {
	for _, c := range []struct{ headers, marked string }{
		{"", "^<script>progress(1)</script>"}, {"", "<!doctype html><head>^<link rel=preload href=/a.css>"},
		{"Cache-Control: no-transform", "<head><script>progress(1)</script>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			const rest = "<p>done"
			body, application := io.Pipe()
			go func() {
				_, _ = io.WriteString(application, strings.Replace(c.marked, "^", "", 1)) // the test reads it
				time.Sleep(time.Minute)
				_, _ = io.WriteString(application, rest)
				application.Close()
			}()

			start := time.Now()
			_, resp := exchange("GET", inTab, 200, isHTML+c.headers, body)
			want := strings.Replace(c.marked, "^", plainTag, 1)
			got := make([]byte, len(want))
			if _, err := io.ReadFull(resp.Body, got); err != nil || string(got) != want || time.Since(start) > headPatience {
				t.Errorf("%q after %v, %v", got, time.Since(start), err)
			}
			if got, err := io.ReadAll(resp.Body); err != nil || string(got) != rest {
				t.Errorf("the rest is %q, %v", got, err)
			}
		})
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A page gets the script at most once, and loses nothing.
func FuzzInsertScript(f *testing.F) {
	f.Add([]byte("<!doctype html><html><head><meta charset=utf-8>"), false)
	f.Add([]byte("\xff\xfe<\x00p\x00>"), true)
	f.Fuzz(func(t *testing.T, in []byte, xml bool) {
		got, err := io.ReadAll(page{xml: xml, tag: "\x01"}.insert(bytes.NewReader(in)))
		at, added := 0, len(got)-len(in)
		for at < len(in) && at < len(got) && in[at] == got[at] {
			at++
		}
		if err != nil || added < 0 || added > 2 || !bytes.Equal(got[at+added:], in[at:]) {
			t.Errorf("%q becomes %q, %v", in, got, err)
		}
	})
}

func BenchmarkAddScript(b *testing.B) {
	for _, size := range []int{10 << 10, 1 << 20} {
		random := rand.New(rand.NewPCG(1, 1))
		text := []byte("<!doctype html><html><head><title>Table</title></head><body><table>")
		for len(text) < size {
			text = fmt.Appendf(text, "<tr><td><a href=\"/orders/%d\">%x</a></td></tr>\n", random.IntN(1e6), random.Uint32())
		}
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(text) // to a buffer
		_ = w.Close()

		for encoding, body := range map[string][]byte{"identity": text, "gzip": packed.Bytes()} {
			b.Run(fmt.Sprintf("%d KiB/%s", size>>10, encoding), func(b *testing.B) {
				buffer := make([]byte, 32<<10) // as the reverse proxy has
				for b.Loop() {
					_, resp := exchange("GET", inTab, 200, isHTML+"Content-Encoding: "+encoding, bytes.NewReader(body))
					_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, resp.Body, buffer) // from memory
				}
			})
		}
	}
}
