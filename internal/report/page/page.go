// SPDX-License-Identifier: Apache-2.0

// Package page renders the HTML pages that a user's browser shows during a sign-in. Each page has a title, a sentence
// about what happened, and a sentence about what to do next. The agent and the client share these pages, which load no
// external resources. Scripts only advance to the next page or warn that a session is about to expire.
package page

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"net/http"
	"net/url"
	"sync"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

var (
	//go:embed page.css
	style string
	//go:embed page.html
	text string

	page = sync.OnceValue(func() *template.Template {
		return template.Must(template.New("page").Parse(text))
	})
	basePolicy = "default-src 'none'; style-src " + hashSource(style) + "; base-uri 'none'"
	policy     = basePolicy + "; frame-ancestors 'none'; form-action 'none'"
	command    = lazy.Regexp("`([^`]*)`")
)

// Write answers a request with a page. Message and hint are sentences without a full stop, with commands in backquotes. The hint may be
// empty, or end with a colon and a command. Pages with a status of 400 and above look like errors.
func Write(w http.ResponseWriter, status int, title, message, hint string) {
	write(w, status, map[string]any{"Title": title, "Message": markCommands(message), "Hint": newHint(hint)})
}

// Link is a link to another page.
type Link struct{ Text, URL string }

// WriteLinks answers a request with a page on which the user chooses a link. See Write for the message.
func WriteLinks(w http.ResponseWriter, status int, title, message string, links []Link) {
	write(w, status, map[string]any{"Title": title, "Message": markCommands(message), "Links": links})
}

// WriteWithLink is Write with a link that leads on.
func WriteWithLink(w http.ResponseWriter, status int, title, message, hint string, next Link) {
	WriteWithAddress(w, status, title, message, hint, Link{}, next)
}

// WriteWithAddress is WriteWithLink with an address that the user can send to somebody else. The page shows its Text
// as a sentence, and then its URL in full. Without a URL, it shows neither.
func WriteWithAddress(w http.ResponseWriter, status int, title, message, hint string, address, next Link) {
	write(w, status, map[string]any{"Title": title, "Message": markCommands(message), "Hint": newHint(hint),
		"Address": address, "Links": []Link{next}})
}

// submit is the script of WriteForm.
const submit = "document.forms[0].submit()"

// WriteForm answers a request with a page that posts fields to a provider: at once, or with a button if scripts are
// off. The caller must trust action.
//
// The policy has no form-action, because browsers also apply that to the provider's redirects. It allows frames,
// because providers sign users out in frames; a caller that does not want them sets X-Frame-Options.
func WriteForm(w http.ResponseWriter, action string, fields url.Values) {
	w.Header().Set("Content-Security-Policy", basePolicy+"; script-src "+hashSource(submit))
	w.Header().Set("Referrer-Policy", "strict-origin") // with no-referrer, the provider gets "Origin: null"
	render(w, http.StatusOK, map[string]any{"Title": "One moment", "Message": "redirecting you to your identity provider",
		"Action": action, "Fields": fields, "Script": template.JS(submit)})
}

// hashSource returns the source expression that allows an inline style or script.
func hashSource(inline string) string {
	sum := sha256.Sum256([]byte(inline))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func write(w http.ResponseWriter, status int, content map[string]any) {
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	render(w, status, content)
}

func writeHeader(w http.ResponseWriter, status int) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
}

func render(w http.ResponseWriter, status int, content map[string]any) {
	writeHeader(w, status)
	content["Style"], content["Bad"] = template.CSS(style), status >= http.StatusBadRequest
	_ = page().Execute(w, content) // the browser may be gone
}

// hintView is a hint for the template. A command at its end gets a block of its own, without a full stop.
type hintView struct {
	Sentence template.HTML
	Command  string
}

func newHint(text string) hintView {
	sentence, command := shell.CutCommand(text)
	return hintView{markCommands(sentence), command}
}

// markCommands escapes a sentence, and puts its commands into code elements.
func markCommands(s string) template.HTML {
	return template.HTML(command().ReplaceAllString(template.HTMLEscapeString(s), "<code>$1</code>"))
}
