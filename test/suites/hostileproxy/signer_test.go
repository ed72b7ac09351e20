// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostileproxy

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// withAccounts returns two services with accounts, and the authority's file of the first. No server is behind them.
func withAccounts(t *testing.T) (services, authority string) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"db", "shell"} {
		out, err := exec.Command(harness.Binary(t), "authority", "create", filepath.Join(dir, name)).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "password"), []byte("secret"), 0o600),
		os.Chmod(dir, 0o755), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(`
  - {name: db, protocol: postgres, upstream: '127.0.0.1:1', upstream_tls: {}, allow: true, authority_file: DIR/db,
     accounts: [{name: reader, allow: true}, {name: legacy, allow: true, password_file: DIR/password}]}
  - {name: shell, protocol: ssh, upstream: '127.0.0.1:1', allow: true, authority_file: DIR/shell,
     gateway_addresses: [127.0.0.1], accounts: [{name: deploy, allow: true}]}
`, "DIR", dir), filepath.Join(dir, "db")
}

func signerSocket(state string) string { return filepath.Join(state, "..", "run", "sign.sock") }

// signRequest returns a request in the signer's layout.
func signRequest(service, person string, cancel byte, accounts ...string) []byte {
	field := func(text string, size int) []byte { return append([]byte(text), make([]byte, size-len(text))...) }
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	point, _ := key.PublicKey.Bytes()
	m := slices.Concat(binary.LittleEndian.AppendUint16([]byte{1, cancel}, uint16(len(accounts))), point,
		make([]byte, 16), field(service, 64), field(person, 256), field("issuer", 256), field(person, 256))
	for _, name := range accounts {
		m = append(m, field(name, 63)...)
	}
	return m
}

// askSigner returns the certificate for a request.
func askSigner(socket string, request []byte) ([]byte, error) {
	conn, err := net.Dial("unixpacket", socket)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(harness.Timeout))
	answer := make([]byte, 1<<16)
	_, _ = conn.Write(request) // the read fails, too
	n, err := conn.Read(answer)
	if err == nil && answer[0] != 0 {
		err = errors.New(string(answer[1:n]))
	}
	return answer[1:max(n, 1)], err
}

// signerAttacks are for the newest process.
var signerAttacks = map[string]func() error{
	"ask for more than is configured": askForMore,
	"flood the signer":                floodSigner,
}

func askForMore() error {
	socket, valid := signerSocket(os.Getenv(stateVar)), signRequest("db", "mallory", 0, "reader")
	for name, request := range map[string][]byte{
		"an unlisted account":            signRequest("db", "mallory", 0, "postgres"),
		"an account with a password":     signRequest("db", "mallory", 0, "legacy"),
		"the account of another service": signRequest("shell", "mallory", 0, "reader"),
		"one unlisted principal":         signRequest("shell", "mallory", 0, "deploy", "root"),
		"no principals":                  signRequest("shell", "mallory", 0),
		"an unlisted one, for a cancel":  signRequest("db", "mallory", 1, "postgres"),
		"no principals, for a cancel":    signRequest("shell", "mallory", 1),
		"a service without an authority": signRequest("echo", "mallory", 0, "reader"),
		"a short request":                valid[:len(valid)-1],
		"a long request":                 append(slices.Clone(valid), make([]byte, 60<<10)...),
	} {
		if _, err := askSigner(socket, request); probe.StateOf(err) != probe.Ended {
			return fmt.Errorf("the signer does not refuse %s: %v", name, err)
		}
	}
	der, err := askSigner(socket, signRequest("db", "x,CN=postgres\n", 0, "reader"))
	if err != nil {
		return err
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	if subject := c.Subject.String(); subject != "CN=reader,OU=x_CN_postgres_" || c.IsCA ||
		time.Until(c.NotAfter) > 2*time.Minute {
		return fmt.Errorf("the certificate is for %s until %v", subject, c.NotAfter)
	}
	// It cannot use up the budget of these records to get signatures without one.
	forged, _ := json.Marshal(api.AuditRecord{Time: time.Now(), Action: api.AuditConnection, Message: "forged"})
	_, err = unix.Write(keptRecords, slices.Concat(make([]byte, 8), []byte{1, 5}, forged))
	return err
}

// floodSigner asks as fast as it can, and holds connections without asking, for a minute at most.
func floodSigner() error {
	socket, request := signerSocket(os.Getenv(stateVar)), signRequest("db", "flood", 0, "reader")
	until := time.Now().Add(time.Minute)
	for range 32 {
		go func() {
			for time.Now().Before(until) {
				_, _ = askSigner(socket, request)
			}
		}()
	}
	for range 1000 {
		if _, err := askSigner(socket, request); err != nil {
			return err
		}
		if time.Until(until) < 59*time.Second {
			break
		}
	}
	for range 200 {
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			return err
		}
		_ = unix.Connect(fd, &unix.SockaddrUnix{Name: socket}) // the queue may be full
	}
	return nil
}

func signatures(t *testing.T, a *harness.Agent) []api.AuditRecord {
	t.Helper()
	var found api.AuditResult
	out := a.MustCurfew(t, "audit", "--action", "certificate", "--limit", "10000", "-o", "json").Stdout
	kit.Check(t, json.Unmarshal([]byte(out), &found))
	return found.Records
}

func TestSignerGivesOnlyConfiguredAccounts(t *testing.T) {
	t.Parallel()
	services, _ := withAccounts(t)
	c := compromiseNewest(t, services)
	c.attack(t, "ask for more than is configured")
	harness.Eventually(t, "one record, for the one signature", func() error {
		if all := signatures(t, c.Agent); len(all) != 1 || all[0].Account != "reader" || all[0].Service != "db" {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
	c.MustCurfew(t, "kill", "--subject", "alice") // its record comes after the forged one
	if out := c.MustCurfew(t, "audit").Stdout; strings.Contains(out, "forged") {
		t.Errorf("the proxy process can write with the budget of signatures:\n%s", out)
	}
	if _, err := askSigner(signerSocket(c.State()), signRequest("db", "root", 0, "reader")); !probe.IsEnd(t, err) {
		t.Error("the signer serves a process that the agent has not started")
	}
}

func TestFloodOfTheSignerLeavesRoomForKills(t *testing.T) {
	t.Parallel()
	services, _ := withAccounts(t)
	c := compromiseNewest(t, services)
	descriptors := func() int {
		list, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.EnforcerPID()))
		return len(list)
	}
	before, began := descriptors(), time.Now()
	c.attack(t, "flood the signer")
	if res, out := c.KillJSON(t, "--subject", "alice"); !res.Verified || out.Code != 0 {
		t.Errorf("the kill: %+v", out)
	}
	probe.MustEnd(t, c.old)
	if n := descriptors(); n > before+25 {
		t.Errorf("the privileged process has %d descriptors, and had %d", n, before)
	}
	if n, most := len(signatures(t, c.Agent)), 16+int(500*time.Since(began).Seconds()); n == 0 || n > most {
		t.Errorf("%d signatures, want 1 to %d", n, most)
	}
	c.MustCurfew(t, "audit", "verify")
}

func TestKeyStaysInThePrivilegedProcess(t *testing.T) {
	t.Parallel()
	services, authority := withAccounts(t)
	a := harness.Start(t, harness.Config{Services: services, Program: harness.Binary(t)})
	file := kit.Must(os.ReadFile(authority))(t)
	pair := kit.Must(tls.X509KeyPair(file, file))(t)
	scalar, _ := pair.PrivateKey.(*ecdsa.PrivateKey).Bytes()
	reversed := slices.Clone(scalar)
	slices.Reverse(reversed)
	inSettings := base64.StdEncoding.EncodeToString(file)[96:160]
	forms := [][]byte{scalar, reversed, bytes.Split(file, []byte("\n"))[1][48:], []byte(inSettings)}
	for _, command := range []string{"reload", "upgrade"} {
		a.MustCurfew(t, command)
		_, _ = a.Control.Checks(t.Context()) // they need certificates
		if inMemory(t, a.ProxyPID(t), forms) || !inMemory(t, a.EnforcerPID(), forms) {
			t.Errorf("after %s, the key is not only in the privileged process", command)
		}
	}
	harness.Eventually(t, "a signature of each program for each account", func() error {
		if n := len(signatures(t, a)); n != 4 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
}

// inMemory reports whether the writable memory of a process has one of some texts.
func inMemory(t *testing.T, pid int, texts [][]byte) bool {
	t.Helper()
	maps := kit.Must(os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)))(t)
	memory := kit.Must(os.Open(fmt.Sprintf("/proc/%d/mem", pid)))(t)
	defer memory.Close()
	for line := range strings.Lines(string(maps)) {
		var from, to int64
		var mode string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &from, &to, &mode); err != nil || !strings.HasPrefix(mode, "rw") {
			continue
		}
		content, _ := io.ReadAll(io.NewSectionReader(memory, from, to-from)) // it can be unmapped meanwhile
		if slices.ContainsFunc(texts, func(text []byte) bool { return bytes.Contains(content, text) }) {
			return true
		}
	}
	return false
}
