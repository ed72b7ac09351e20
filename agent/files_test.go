// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/privileged"
)

func TestProxyProcessGetsDecodedFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	for file, want := range map[string]string{
		"\ufeffs3\r\n": "s3", "\xff\xfes\x003\x00\r\x00\n\x00": "s3", "\xff\xfe\x81\x93\x01": "\xff\xfe\x81\x93\x01",
	} {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := settings.New(&config.Config{Providers: []config.Provider{{ClientSecretFile: path}}})
		if got := s.FirstWord(path); err != nil || got != want {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	}
}

// BenchmarkLoadConfig includes validation and CEL. Each service has its own policy, and its own address on one port.
func BenchmarkLoadConfig(b *testing.B) {
	const service = `  - name: s%[1]d
    listen: ["[fd00::%[1]d]:5432"]
    protocol: postgres
    upstream: db%[1]d.internal:5432
    allow: '"team%[1]d" in identity.groups'
`
	for _, n := range []int{500, 5000} {
		b.Run(fmt.Sprint("services=", n), func(b *testing.B) {
			text := []byte("user: nobody\nservices:\n")
			for i := range n {
				text = fmt.Appendf(text, service, i)
			}
			path := filepath.Join(b.TempDir(), "curfew.yaml")
			if err := os.WriteFile(path, text, 0o600); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				if _, err := privileged.LoadConfig(path, nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
