// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"golang.org/x/text/encoding/unicode"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

var sloppyPages = flag.Uint64("pages", 120, "how many sloppy pages to compare with a direct load")

const hasScript = "Reflect.has(window, Symbol.for('curfew bar'))"

// sloppyPage is a response that a browser may or may not display.
type sloppyPage struct {
	header http.Header
	body   []byte
	story  []string
}

// choose picks the name of a variant. Half of the time it takes the first, so that faults also come alone.
func (p *sloppyPage) choose(r *rand.Rand, names ...string) string {
	name := names[r.IntN(2)*r.IntN(len(names))]
	p.story = append(p.story, fmt.Sprintf("%.60q", name))
	return name
}

func newSloppyPage(seed uint64) *sloppyPage {
	r := rand.New(rand.NewPCG(seed, 0))
	p := &sloppyPage{header: http.Header{}}

	padding := "<!--" + strings.Repeat("x", 940) + "-->"
	text := p.choose(r, "<!doctype html><html><head>", "", "<!DOCTYPE html>\n<!-- a -->\n", "\n \n<html lang=de>\n",
		"<?xml version='1.0'?>\n<!doctype html><head>", "<!doctype html><head>"+padding, strings.Repeat(padding, 40), "text") +
		p.choose(r, "<meta charset=utf-8>", "", "<meta charset=koi8-r>", "<base href=https://base.test/>") +
		"<title>t</title><p>Grüße</p>" + strings.Repeat("<p>more</p>\n", r.IntN(3)*r.IntN(2000))

	charset := ""
	switch p.choose(r, "as it is", "UTF-8 with a mark", "UTF-16 with a mark", "UTF-16 by label", "UTF-16 without either") {
	case "UTF-8 with a mark":
		text = "\ufeff" + text
	case "UTF-16 with a mark":
		text, _ = unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(text)
	case "UTF-16 by label":
		charset = "; charset=UTF-16"
		fallthrough
	case "UTF-16 without either":
		text, _ = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(text)
	}
	p.header["Content-Type"] = strings.Split(p.choose(r, "text/html", "TEXT/HTML;", "text/html; a", "text/html;; a=\"",
		"text/plain\ntext/html", "text/html\ntext/plain", "text/html, text/html", "html")+charset, "\n")

	if name, value, found := strings.Cut(p.choose(r, "", "Cache-Control: no-transform", "Content-Disposition: inline",
		"Content-Disposition: filename=a.html", "Content-Security-Policy: default-src 'none'",
		"Content-Security-Policy: script-src 'sha256-YQ=='", "Content-Security-Policy: default-src 'self'",
		"Content-Security-Policy: require-trusted-types-for 'script'"), ": "); found {
		p.header.Set(name, value)
	}

	p.encode(r, []byte(text))
	if p.choose(r, "with a length", "in chunks") == "with a length" {
		p.header.Set("Content-Length", strconv.Itoa(len(p.body)))
	}
	return p
}

func (p *sloppyPage) encode(r *rand.Rand, text []byte) {
	var packed bytes.Buffer
	label := p.choose(r, "gzip", "", "GZIP", "x-gzip", "identity", "UTF-8", "deflate", "gzip, identity")
	switch {
	case label == "deflate":
		w := zlib.NewWriter(&packed)
		w.Write(text)
		w.Close()
		text = packed.Bytes()
	case strings.Contains(strings.ToLower(label), "gzip"):
		flaws := []string{"none", "a byte follows", "text follows", "two members", "wrong checksum", "no checksum",
			"only flushed", "long name"}
		flaw := flaws[r.IntN(len(flaws))]
		p.story = append(p.story, flaw)

		w := gzip.NewWriter(&packed)
		if flaw == "long name" {
			w.Name = strings.Repeat("n", 600)
		}
		w.Write(text)
		w.Flush()
		if flaw != "only flushed" {
			w.Close()
		}

		text = packed.Bytes()
		switch flaw {
		case "a byte follows":
			text = append(text, '\n')
		case "text follows":
			text = append(text, "<!-- served in 3 ms -->"...)
		case "two members":
			text = slices.Repeat(text, 2)
		case "wrong checksum":
			text[len(text)-6]++
		case "no checksum":
			text = text[:len(text)-8]
		}
	}

	p.body = text
	if label != "" {
		p.header.Set("Content-Encoding", label)
	}
}

func serveSloppyPage(w http.ResponseWriter, r *http.Request) {
	seed, err := strconv.ParseUint(r.URL.Path[1:], 10, 64)
	if err != nil {
		fmt.Fprint(w, "<!doctype html>Start")
		return
	}

	p := newSloppyPage(seed)
	maps.Copy(w.Header(), p.header)
	w.Write(p.body)
}

// signIn starts an agent in front of one application, and returns a tab that shows a text of its first page.
func signIn(t *testing.T, upstream, settings, extra, text string) (*sso.Deployment, *sso.Tab) {
	t.Helper()
	d := sso.Deploy(t, sso.WebService("app", upstream, settings), "", extra)
	b := d.Browser(t)
	b.Visit(t, d.Site("app", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, "location.origin + ' ' + document.readyState", d.Site("app", "")+" complete")
	b.Await(t, bodyText, text)
	return d, b
}

func startApplication(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestSloppyPagesLookAsWithoutCurfew(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	app := startApplication(t, serveSloppyPage)
	d, b := signIn(t, app, "", "", "Start")

	// load returns what the browser has made of a page, or "" if it shows an error or saves a file.
	load := func(link string) (document string, errors []string) {
		before := len(b.Errors())
		if _, err := sso.Run(b, chromedp.Navigate(link)); err != nil {
			return "", nil
		}
		return b.Eval(t, `[document.contentType, document.characterSet, document.compatMode,
			...[...document.childNodes].map(node => node.outerHTML ?? node.nodeValue)].join("\n")`), b.Errors()[before:]
	}

	var shown, edited uint64
	for n := range *sloppyPages {
		seed := harness.Seed() + n
		want, wantErrors := load(fmt.Sprint("http://", app, "/", seed))
		if want == "" {
			continue
		}
		shown++

		got, gotErrors := load(d.Site("app", fmt.Sprint("/", seed)))
		if got != want || len(gotErrors) > len(wantErrors) {
			t.Errorf("-seed %d -pages 1: %v\ndirect: %.300q %q\ncurfew: %.300q %q",
				seed, newSloppyPage(seed).story, want, wantErrors, got, gotErrors)
		} else if b.Eval(t, hasScript) == "true" {
			edited++
		}
	}

	t.Logf("%d of %d pages display, and %d of these get the script", shown, *sloppyPages, edited)
	if edited < *sloppyPages/4 {
		t.Error("too few pages get the script")
	}
}

// compareErrors loads pages directly and through Curfew. Ready is an expression that becomes true when one has started.
// Obstacle is the cause that keeps the script out, or empty.
func compareErrors(t *testing.T, upstream, obstacle, ready string, paths ...string) {
	t.Helper()
	d, b := signIn(t, upstream, "", "", "")

	count := func(link string) []string {
		before := len(b.Errors())
		b.Do(t, chromedp.Navigate(link))
		b.Holds(t, ready)
		if strings.HasPrefix(link, "https") && obstacle == "" {
			b.Holds(t, "performance.getEntriesByName(origin + '/.curfew/session').length > 0")
		}

		// Gitea logs this when its own scripts need more than 500 ms, as they can on a busy machine.
		isTiming := func(text string) bool { return strings.Contains(text, "slow init functions took") }
		return slices.DeleteFunc(b.Errors()[before:], isTiming)
	}
	for _, path := range paths {
		direct := count("http://" + upstream + path)
		for _, text := range count(d.Site("app", path)) {
			if !slices.Contains(direct, strings.ReplaceAll(text, d.Site("app", ""), "http://"+upstream)) {
				t.Errorf("%s logs an error only through Curfew: %s", path, text)
			}
		}
	}
	if log := d.Agent.Log(); strings.Count(log, "warning bar") != min(1, len(obstacle)) ||
		!strings.Contains(log, obstacle) {
		t.Errorf("want the obstacle %q in the log:\n%s", obstacle, log)
	}
}

func TestReactLogsNoError(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	compareErrors(t, peers.StartReact(t), "",
		"!!window.hydrated && document.querySelector('input').value == 'typed early'", "/")
}

func TestGiteaLogsNoError(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	gitea := peers.StartGitea(t, "https://unused.curfew.test/")
	paths := []string{"/", "/explore/users", "/alice", "/user/login"}
	t.Run("as it is", func(t *testing.T) {
		compareErrors(t, strings.TrimPrefix(gitea.Issuer, "http://"), "no-transform", "!!window.$", paths...)
	})

	t.Run("after the remedy", func(t *testing.T) {
		target, _ := url.Parse(gitea.Issuer)
		front := httputil.NewSingleHostReverseProxy(target)
		front.ModifyResponse = func(r *http.Response) error {
			r.Header.Set("Cache-Control", strings.ReplaceAll(r.Header.Get("Cache-Control"), ", no-transform", ""))
			return nil
		}
		compareErrors(t, startApplication(t, front.ServeHTTP), "", "!!window.$", paths...)
	})
}

func TestJupyterLabLogsNoError(t *testing.T) {
	kit.Long(t)
	if !*jupyter {
		t.Skip("make soak runs it")
	}
	compareErrors(t, peers.StartJupyter(t), "", "window.jupyterapp?.restored.then(() => true) ?? false", "/lab")
}

func TestTrustedTypesLogNoError(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	const policy = "require-trusted-types-for 'script'; trusted-types app"
	app := startApplication(t, func(w http.ResponseWriter, r *http.Request) {
		meta := ""
		switch r.URL.Path {
		case "/worker.js":
			w.Header().Set("Content-Type", "text/javascript")
			return
		case "/meta":
			meta = fmt.Sprintf(`<meta http-equiv="Content-Security-Policy" content=%q>`, policy)
		default:
			w.Header().Set("Content-Security-Policy", policy)
		}
		fmt.Fprint(w, "<!doctype html>"+meta+`<script>navigator.serviceWorker.register(
			trustedTypes.createPolicy("app", {createScriptURL: url => url}).createScriptURL("/worker.js"))</script>`)
	})
	compareErrors(t, app, "", "navigator.serviceWorker.ready.then(Boolean)", "/", "/meta")
}

func TestSandboxedFrameLogsNoError(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	app := startApplication(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/preview" {
			fmt.Fprint(w, `<!doctype html><script>parent.postMessage(document.scripts.length, "*")</script>`)
			return
		}
		fmt.Fprint(w, `<!doctype html><script>onmessage = e => window.scripts = e.data</script>
			<iframe sandbox="allow-scripts" src="/preview"></iframe>`)
	})
	compareErrors(t, app, "", "window.scripts === 1", "/")
}
