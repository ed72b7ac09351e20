// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// The command of a dry run does not have the environment that systemd gives to the agent.
func TestTrialFindsTheCredentialsOfTheService(t *testing.T) {
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	dir := t.TempDir()
	secret, path := filepath.Join(dir, "secret"), filepath.Join(dir, "curfew.yaml")

	const file = `
user: nobody
url: https://curfew.example.com:8443
listen: ["127.0.0.1:8443"]
providers:
  - {name: corp, issuer: "https://idp.example.com", client_id: c, client_secret_file: "${CREDENTIALS_DIRECTORY}/secret"}
services:
  - {name: db, upstream: "127.0.0.1:1", allow: true}
`
	if err := errors.Join(os.WriteFile(secret, []byte("s3cret"), 0o600), os.WriteFile(path, []byte(file), 0o600)); err != nil {
		t.Fatal(err)
	}

	content, _, err := TrialSettings(path, dir)
	if err != nil {
		t.Fatal(err)
	}
	var got settings.Proxy
	if err := json.Unmarshal(content, &got); err != nil || string(got.FileContents[secret]) != "s3cret" {
		t.Errorf("%q, %v", got.FileContents, err)
	}
}
