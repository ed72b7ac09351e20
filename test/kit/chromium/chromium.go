// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package chromium starts a headless Chromium for tests. Only tests may import it.
package chromium

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Launch starts a Chromium, and returns the chromedp context of its tab. The browser reaches only 127.0.0.1, also as *.curfew.test. It
// trusts the authorities of the system, and the certificate with the hash spki: see SPKI. The end of the test ends all its processes.
func Launch(t testing.TB, spki string) context.Context {
	t.Helper()
	laptop := harness.NewLaptop(t)
	laptop.Env = []string{"XDG_CACHE_HOME=" + laptop.Home, "TMPDIR=" + laptop.Home}

	var output bytes.Buffer
	ctx, kill := chromedp.NewContext(context.Background(), chromedp.WithAllocatorOptions(
		chromedp.ExecPath(peers.Find(t, "chromium", "google-chrome")),
		chromedp.Env(laptop.Environ()...),
		chromedp.NoInheritEnv,
		chromedp.CombinedOutput(&output),
		chromedp.StartTimeout(harness.Timeout),
		chromedp.NoSandbox,
		chromedp.DisableGPU,
		chromedp.WindowSize(800, 600),
		// The address bar and its buttons are web pages of their own, which cost seconds at each start.
		chromedp.Flag("disable-features", "Translate,InitialWebUI,WebUIReloadButton,WebUIOmniboxPopup,"+
			"WebUIOmniboxAimPopup,WebUIOmniboxFullPopup"),
		chromedp.Flag("lang", "en"),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("host-resolver-rules", "MAP *.curfew.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("ignore-certificate-errors-spki-list", spki)))
	t.Cleanup(func() {
		closing, stop := context.WithTimeout(ctx, harness.Timeout)
		defer stop()
		if err := chromedp.Cancel(closing); err != nil {
			kill()
		}
		if t.Failed() {
			t.Logf("Chromium printed:\n%s", &output)
		}
	})
	return ctx
}

// SPKI returns the hash of a TLS server's public key, in Chromium's format. It verifies the server's certificate with roots.
func SPKI(t testing.TB, addr string, roots *x509.CertPool) string {
	t.Helper()
	c := kit.Must(tls.Dial("tcp", addr, &tls.Config{RootCAs: roots}))(t)
	defer c.Close()
	sum := sha256.Sum256(c.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo)
	return base64.StdEncoding.EncodeToString(sum[:])
}
