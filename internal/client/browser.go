// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// checkPage checks a URL that the agent sent for the user's browser. The scheme must be https, because the system could open files or
// start programs for others. Own reports whether the page is on a member's address.
func (a *Agent) checkPage(page string) (own bool, err error) {
	u, err := url.Parse(page)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.ContainsFunc(page, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return false, &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("%s tried to open %q in your "+
			"browser, but that's not an https URL", a.Address, page),
			Hint: "the URL wasn't opened; contact your administrator"}
	}
	port := u.Port()
	if port == "" {
		port = "443"
	}
	at := Address{strings.ToLower(u.Hostname()), port}
	isEndorsed := at.host != "" && at.host == a.trust().Host
	return at == a.Address || isEndorsed || a.Store.loadCluster().lists(at), nil
}

// OpenPage opens a page that the agent sent, with a function such as OpenBrowser. It opens only pages on the agent's address, and
// reports whether it did. It returns an error if the user should not open the page either.
func (a *Agent) OpenPage(page string, open func(page string) error) (opened bool, err error) {
	own, err := a.checkPage(page)
	return err == nil && own && open != nil && open(page) == nil, err
}

// OpenBrowser opens a page in the user's browser: with the command in $BROWSER, or as the system does it. It does not wait for the
// browser.
func OpenBrowser(url string) error {
	argv := strings.Fields(os.Getenv("BROWSER"))
	switch {
	case len(argv) > 0:
	case runtime.GOOS == "darwin":
		argv = []string{"open"}
	case runtime.GOOS == "windows":
		argv = []string{"rundll32", "url.dll,FileProtocolHandler"}
	default:
		argv = []string{"xdg-open"}
	}
	cmd := exec.Command(argv[0], append(argv[1:], url)...)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("open browser: %w", err)
	}
	go func() { _ = cmd.Wait() }() // avoids a zombie process
	return nil
}
