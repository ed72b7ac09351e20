// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A user is a person with a home directory on a laptop.
type user struct {
	site          *site
	name, subject string
	laptop        *machine
	home          string
	isOff         bool

	ports map[string]string // by service: the first address that curfew up has printed
	held  []*connection
	// told is a command that the user was told to run if she is locked out. It excuses one lock-out.
	told string
	// stolenKey is a copy of her session's key, from before her kill.
	stolenKey tls.Certificate
}

func (s *site) newUser(name string, laptop *machine) *user {
	u := &user{site: s, name: name, subject: fmt.Sprintf("00u%x", name), laptop: laptop, home: "/var/lib/" + name,
		ports: map[string]string{}}
	s.check(os.Mkdir(laptop.path(u.home), 0o700))
	s.provider.names.Store(u.subject, name)
	s.t.Cleanup(u.hangUp)
	return u
}

func (s *site) addUsers() {
	alice := s.newUser("alice", s.newMachine("laptop-a", harness.Program(s.t)))
	if s.seed%3 == 0 { // she then keeps a pin, as with a private authority
		alice.laptop.write(trustFile, "", 0o644)
	}
	bob := s.newUser("bob", s.newMachine("laptop-b", release(s.t, lastRelease)))
	s.traveller = s.newUser("carol", s.newMachine("laptop-c", harness.Program(s.t)))

	s.guests = s.newMachine("guests", harness.Program(s.t))
	s.locked = s.newUser("mallory", s.guests)
	if err := retry(func() error { return s.locked.signIn(s.loginCommand()) }); err != nil {
		s.expect("the login that setup prints works", err)
		s.login = "curfew login " + siteName + ":" + s.port // so that the site can show further faults
		s.locked.signInFirst()
	}
	s.first().must("curfew kill --subject mallory --lock --reason " + lockReason)

	s.users = []*user{alice, bob, s.traveller}
	for _, u := range s.users {
		u.signInFirst()
		u.up()
	}
	s.addVisitor()
}

func (s *site) addVisitor() {
	s.visitor = s.newUser(fmt.Sprint("visitor", len(s.killed)+1), s.guests)
	s.visitor.signInFirst()
}

// signInAgain begins alice's next day. Her client then drops the keys that it no longer needs.
func (s *site) signInAgain() {
	alice := s.users[0]
	alice.hangUp()
	s.await("users sign in again", func() error { return alice.signIn("curfew login") })
}

// openSpareLaptop starts the laptop that has missed the changes since it was last judged.
func (s *site) openSpareLaptop() {
	s.traveller.isOff = false
	s.traveller.up()
}

func (u *user) shutDown() {
	u.hangUp()
	u.laptop.killAll()
	u.isOff = true
}

// services returns the names on which the user may rely. By docs/guides/production.md, a plain ssh reaches any node
// behind a balancer, unless the client remembers one from before. The others say ssh.gw.
func (u *user) services() []string {
	s := u.site
	names := slices.Sorted(maps.Keys(s.services))
	if s.sharedURL && u == s.visitor {
		return slices.DeleteFunc(names, func(name string) bool { return name == "ssh" })
	}
	return names
}

// shell returns a line that runs a command as this user.
func (u *user) shell(command string) string { return "HOME=" + u.home + " exec " + command }

// loginCommand returns what the operator tells a new user.
func (s *site) loginCommand() string {
	if hasCertificate(s) {
		return s.login
	}
	return s.login + " --fingerprint " + s.first().mustStatus().Fingerprint
}

func (u *user) signInFirst() {
	command := u.site.loginCommand()
	u.site.await("a new user signs in with the printed command", func() error { return u.signIn(command) })
}

// signIn runs a command, and opens the link that it prints.
func (u *user) signIn(command string) error {
	u.site.logf("%s$ %s", u.name, command)
	cmd := u.laptop.command(u.shell(command + " --no-browser 2>&1"))
	output, err := cmd.StdoutPipe()
	u.site.check(err)
	u.site.check(cmd.Start())
	limit := time.AfterFunc(harness.Timeout, func() { _ = cmd.Process.Kill() })
	defer limit.Stop()

	var printed strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&printed, lines.Text())
		link := sso.StartLink.FindString(lines.Text())
		if link == "" {
			continue
		}
		if err := u.browse(link); err != nil {
			fmt.Fprintln(&printed, "the browser:", err)
			limit.Reset(5 * time.Second) // the command may wait for the browser in vain
		}
	}

	_ = cmd.Wait() // the exit code has the result
	return result{line: command, stdout: printed.String(), code: cmd.ProcessState.ExitCode()}.err()
}

// browse follows a link to its end. The user clicks through warnings until the site has a real certificate.
func (u *user) browse(link string) error {
	s := u.site
	dns := maps.Clone(s.dns)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.trustedRoots))

	jar, _ := cookiejar.New(nil) // returns no error
	browser := &http.Client{Jar: jar, Timeout: harness.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots, InsecureSkipVerify: !hasCertificate(s)},
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			host, port, _ := net.SplitHostPort(address) // the transport has joined it
			return u.laptop.net.Dial("", net.JoinHostPort(cmp.Or(dns[host], host), port), harness.Timeout)
		},
	}}

	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, link, nil)
	s.check(err)
	request.Header.Set(subjectHeader, u.subject)
	response, err := browser.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	page, err := io.ReadAll(response.Body)
	return cmp.Or(err, unless(response.StatusCode == http.StatusOK, "%s: %s", response.Status, page))
}

// up runs curfew up, which starts it or shows its ports. The user saves each new port in her programs.
func (u *user) up() {
	var printed struct{ Services map[string]string }
	u.insist("curfew up works", func() error {
		r := u.laptop.run(u.shell("curfew up -o json"))
		return cmp.Or(r.err(), json.Unmarshal([]byte(r.stdout), &printed))
	})

	for service, address := range printed.Services {
		saved := cmp.Or(u.ports[service], address)
		u.site.require("ports stay",
			unless(address == saved, "%s of %s has moved from %s to %s", service, u.name, saved, address))
		u.ports[service] = saved
	}
}

// insist is await for a step of a user. If the step fails, she runs the command that she was told beforehand.
func (u *user) insist(promise string, step func() error) {
	u.site.await(promise, func() error {
		err := step()
		if errors.Is(err, errOtherServer) {
			u.site.require("a name keeps its server", err)
		}
		if err != nil && u.told == "" && strings.Contains(err.Error(), "othing was sent") {
			u.site.require("a current client accepts each node's certificate at once", err)
		}
		if err != nil && u.told != "" {
			u.site.logf("as announced: %v", err)
			u.hangUp() // a sign-in ends the old session
			u.site.await("the announced command helps", func() error { return u.signIn(u.told) })
			u.told = ""
		}
		return err
	})
}

// openByPort logs in through the saved port of a service.
func (u *user) openByPort(service string) (*connection, error) {
	label := fmt.Sprintf("%s to %s at %s", u.name, service, u.ports[service])
	visit := u.noteVisit(service)
	conn, err := u.laptop.net.Dial("", u.ports[service], harness.Timeout)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", label, err)
	}

	c, err := u.site.logIn(conn, visit, label)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, u.laptop.run("tail -n 5 "+u.home+"/.config/curfew/up.log").text())
	}
	return c, nil
}

// openByCommand logs in through curfew connect, as ssh does with a ProxyCommand.
func (u *user) openByCommand(service string) (*connection, error) {
	s := u.site
	visit := u.noteVisit(service)
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	s.check(err)
	near := os.NewFile(uintptr(pair[0]), "near")
	far := os.NewFile(uintptr(pair[1]), "far")
	conn, err := net.FileConn(near)
	s.check(err)

	var printed strings.Builder
	cmd := u.laptop.command(u.shell("curfew connect --stdio " + service))
	cmd.Stdin = far
	cmd.Stdout = far
	cmd.Stderr = &printed
	s.check(errors.Join(cmd.Start(), near.Close(), far.Close()))

	end := sync.OnceFunc(func() {
		defer time.AfterFunc(time.Second, func() { _ = cmd.Process.Kill() }).Stop()
		_ = cmd.Wait() // only the server's answers count
	})
	c, err := s.logIn(commandConn{conn, end}, visit, u.name+" to "+service+" by curfew connect")
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, &printed)
	}
	return c, nil
}

// commandConn is the standard input and output of a command.
type commandConn struct {
	net.Conn
	end func() // waits for the command
}

func (c commandConn) Close() error {
	defer c.end()
	return c.Conn.Close()
}

// logIn logs in at the server of a visit. It closes conn after an error.
func (s *site) logIn(conn net.Conn, v *visit, label string) (*connection, error) {
	s.check(conn.SetDeadline(time.Now().Add(*patience / 2)))
	c, err := s.services[v.service].open(conn)
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("%s: %w", label, err)
	}

	_ = conn.SetDeadline(time.Time{}) // fails only if the connection has ended, which its next use shows
	c.label = label
	v.follow(c)
	return c, nil
}

func (u *user) hangUp() {
	for _, c := range u.held {
		_ = c.Close() // it may have been cut
	}
	u.held = nil
}
