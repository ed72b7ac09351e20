// SPDX-License-Identifier: Apache-2.0

package identity

import (
	_ "embed"
	"io"
	"net/http"
	"strings"
)

// This file has the scripts that Curfew gives to the pages of web applications.

var (
	//go:embed text.js
	text string
	//go:embed room.js
	room string
	//go:embed view.js
	view string
	//go:embed input.js
	input string
	//go:embed bar.js
	start string
	//go:embed worker.js
	worker string
)

// globals are the names that the scripts take before a page can redefine them. The page sees none of their own names.
const globals = "Date, URL, Text, Event, Element, HTMLElement, Map, Set, WeakMap, Proxy, Reflect, JSON, AbortSignal, " +
	"performance, setTimeout, clearTimeout, getComputedStyle, addEventListener, dispatchEvent"

// serveBarScript serves the script that warns before the end of a session, and reports keys and pointer.
func serveBarScript(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "max-age=600, stale-while-revalidate=86400") // a page waits for the script
	write(w, "(({", globals, "}) => {\n", text, room, view, input, start, "})(window);\n")
}

// serveBarWorker serves a service worker that lets all requests go to the network.
func serveBarWorker(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Service-Worker-Allowed", "/") // it can take the place of a worker with any scope
	write(w, worker)
}

func write(w http.ResponseWriter, parts ...string) {
	w.Header().Set("Content-Type", "text/javascript; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.WriteString(w, strings.Join(parts, "")) // the browser may be gone
}
