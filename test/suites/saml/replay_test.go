// SPDX-License-Identifier: Apache-2.0

//go:build linux

package saml

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
)

// configureFakeSAML returns the configuration of a provider that has no logout service: no answer leaves the agent.
func configureFakeSAML(t *testing.T, idp *fakesaml.Provider) string {
	dir := t.TempDir()
	certificate, key := simplesaml.KeyPair()
	metadata := strings.ReplaceAll(string(idp.Metadata()), "SingleLogoutService", "OtherService")
	for name, content := range map[string][]byte{"saml.crt": certificate, "saml.key": key, "idp.xml": []byte(metadata)} {
		kit.Check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return fmt.Sprintf("providers:\n  - {name: fake, type: saml, issuer: %q, metadata_file: %[2]s/idp.xml, "+
		"certificate: %[2]s/saml.crt, key: %[2]s/saml.key}\n", fakesaml.Issuer, dir)
}

// A logout that one node has carried out is refused at the others, and after a restart.
func TestUsedLogoutIsRefusedEverywhere(t *testing.T) {
	t.Parallel()
	idp := fakesaml.New(t)
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, URL: "https://agent.example",
		Extra: configureFakeSAML(t, idp)})
	first, second := c.Nodes[0], c.Nodes[1]
	send := func(to *harness.Node, id string, want int) {
		t.Helper()
		query := idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest(id, "alice", ""), "")
		if status, _ := to.Do(t, harness.Request{Method: "GET", Path: "/saml-logout/fake?" + query}); status != want {
			t.Errorf("logout %s at %s: %d, want %d", id, to.Name, status, want)
		}
	}
	send(first, "_1", http.StatusOK)
	// The other node acknowledges this kill after the earlier messages.
	first.CreateSession(t, "bob", time.Hour)
	first.MustCurfew(t, "kill", "--subject", "bob", "--wait", harness.Timeout.String())
	send(second, "_1", http.StatusBadRequest)
	send(second, "_2", http.StatusOK)
	c.RestartAll(t)
	send(first, "_1", http.StatusBadRequest)
}
