// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

func TestFilesOfFlagsAreDecoded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for flag, read := range map[string]func() (string, error){
		"--token-file": client.TokenFile(path),
		"--join-file":  func() (string, error) { return joinToken("", path) },
		"--client-secret-file": func() (string, error) {
			s := &setup{secretFile: path, url: "https://localhost", issuer: "https://localhost", clientID: "c", allow: "true",
				service: firstService{name: "db", upstream: "localhost:1"}, path: "c.yaml", dryRun: true, offline: true}
			err := (&app{App: &cli.App{Out: io.Discard, Err: io.Discard}}).setUp(t.Context(), s)
			return s.secret, err
		},
	} {
		for _, file := range []string{"a.b.c", "\ufeffa.b.c\r\n", "\xff\xfea\x00.\x00b\x00.\x00c\x00\r\x00\n\x00"} {
			if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := read(); err != nil || got != "a.b.c" {
				t.Errorf("%s with %q: %q, %v", flag, file, got, err)
			}
		}
	}
}
