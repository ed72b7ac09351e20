// SPDX-License-Identifier: Apache-2.0

// Package dashboard serves the page where administrators view and terminate sessions. The files are embedded in the
// program, and the page loads nothing from other hosts. All data comes from the admin API, so this package doesn't deal
// with sessions or roles.
package dashboard

import (
	"embed"
	"io/fs"
	"net/http"
)

//go:embed files
var files embed.FS

// policy lets the page load its own files and talk to its own host, and nothing else.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

// Handler serves the files. It expects their names as paths, and serves the page itself at "/".
func Handler() http.Handler {
	root, err := fs.Sub(files, "files")
	if err != nil {
		panic(err) // the directory is embedded
	}
	server := http.FileServerFS(root)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cache-Control", "no-cache")                 // the files can change with each version of the agent
		h.Set("Cross-Origin-Opener-Policy", "same-origin") // or the page with a link could refill an open dialog
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		server.ServeHTTP(w, r)
	})
}
