// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// pebble is a certificate authority for tests of ACME. Its own DNS server leads all names to loopback.
type pebble struct {
	dir, address string
	root         string // a file
}

func startPebble(t *testing.T) *pebble {
	free := func() string { return fmt.Sprintf("%s:%d", host, peers.FreePort(t)) }
	p := &pebble{dir: t.TempDir(), address: free()}
	overwrite(t, p.dir, selfsigned.NewIssued(t))

	dns := free()
	peers.Start(t, exec.Command(peers.Find(t, "pebble-challtestsrv"), "-dns01", dns, "-management", free(),
		"-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", "")).WaitDial(t, dns)

	management := free()
	config := fmt.Sprintf(`{"pebble": {"listenAddress": %q, "managementListenAddress": %q, "httpPort": 80,
		"certificate": "tls.crt", "privateKey": "tls.key"}}`, p.address, management)
	kit.WriteFile(t, filepath.Join(p.dir, "pebble.json"), config)
	cmd := exec.Command(peers.Find(t, "pebble"), "-config", "pebble.json", "-dnsserver", dns)
	cmd.Dir = p.dir
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
	server := peers.Start(t, cmd)
	server.WaitDial(t, p.address)
	server.WaitDial(t, management)

	p.root = filepath.Join(p.dir, "root.pem")
	p.run(t, "curl -sSf --cacert tls.crt -o root.pem https://"+management+"/roots/0")
	return p
}

func (p *pebble) run(t *testing.T, line string) {
	words := strings.Fields(line)
	cmd := harness.NewLaptop(t).Exec(t, peers.Find(t, words[0]), words[1:]...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Env, "REQUESTS_CA_BUNDLE=tls.crt")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

func (p *pebble) certbot(t *testing.T, line string) {
	p.run(t, line+" --server https://"+p.address+"/dir --config-dir letsencrypt --work-dir work --logs-dir logs"+
		" --non-interactive --agree-tos --register-unsafely-without-email")
}

// The users of the trial know the agent by its IP address, which the certificate does not have.
func TestCertbotRecipe(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	p := startPebble(t)
	config := selfMade(t)
	config.Wrapper = []string{"env", "SSL_CERT_FILE=" + readableCopy(t, p.root)}
	agent := harness.Start(t, config)
	daily := pinned(t, agent)
	onHoliday := pinned(t, agent)

	here := strings.NewReplacer("example.com", "test", "/etc/letsencrypt", p.dir+"/letsencrypt")
	block := func(language string) string {
		return here.Replace(kit.ManualBlocks(t, "docs/guides/production.md", "Certificates", language)[0])
	}
	p.certbot(t, block("sh"))
	url, tls, _ := strings.Cut(block("yaml"), "\n")
	config.URL = strings.TrimPrefix(url, "url: ")
	config.Extra = tls
	agent.Configure(t, config)

	dryRun := agent.MustCurfew(t, "reload", "--dry-run", "--run", agent.RunDir())
	_, shown, _ := strings.Cut(block("console"), "\n")
	if got := dryRun.Stderr + dryRun.Stdout; !kit.IsShown(shown, got, regexp.MustCompile(`^$`)) {
		t.Errorf("the guide shows another dry run than:\n%s", got)
	}
	mustWarn(t, agent, "a copy of the old ca.pem", "upgrade")
	kit.Check(t, daily())

	first := kit.Must(agent.Control.Status(t.Context()))(t)
	root := kit.Must(os.ReadFile(p.root))(t)
	if *first.AuthorityFingerprint != api.FingerprintOf(selfsigned.Parse(t, root)...) || len(first.Problems) > 0 {
		t.Errorf("the status lacks the root's fingerprint, or has problems: %+v", first)
	}

	p.certbot(t, "certbot renew --force-renewal --no-random-sleep-on-renew")
	harness.Eventually(t, "the renewal", func() error {
		now, err := agent.Control.Status(t.Context())
		if now.Fingerprint == first.Fingerprint {
			return errors.New("the key is the old one")
		}
		return err
	})
	kit.Check(t, daily())
	kit.Check(t, onHoliday())
}

// readableCopy returns a copy of a file that the user of the proxy process can read.
func readableCopy(t *testing.T, path string) string {
	text := kit.Must(os.ReadFile(path))(t)
	f, err := os.CreateTemp("", "curfew-roots")
	kit.Check(t, err)
	t.Cleanup(func() { os.Remove(f.Name()) })

	_, err = f.Write(text)
	kit.Check(t, errors.Join(err, f.Chmod(0o644), f.Close()))
	return f.Name()
}
