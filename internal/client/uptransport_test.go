// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

// startUpOnPort starts `curfew up` in a home directory whose path is too long for a Unix socket.
func startUpOnPort(t *testing.T) (home string, port upPort) {
	t.Helper()
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	agent.Store.home = filepath.Join(t.TempDir(), strings.Repeat("x", 110))
	home = startUp(t, agent).home
	content, err := os.ReadFile(filepath.Join(home, upPortFile))
	if err := errors.Join(err, json.Unmarshal(content, &port)); err != nil {
		t.Fatal(err)
	}
	return home, port
}

func TestUpWorksWithoutAUnixSocket(t *testing.T) {
	home, _ := startUpOnPort(t)
	if up, err := RunningUp(t.Context(), home); err != nil || !echoes(t, up.Services["db"]) {
		t.Errorf("RunningUp: %+v, %v", up, err)
	}
	if err := StopUp(t.Context(), home); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(home, upPortFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file is left: %v", err)
	}
}

func TestUpPortAnswersOnlyWithTheKey(t *testing.T) {
	_, port := startUpOnPort(t)
	other, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for name, certs := range map[string][]tls.Certificate{
		"no key":               nil,
		"another key":          {other.Certificate()},
		"only the certificate": {{Certificate: [][]byte{port.Certificate}, PrivateKey: other.private}},
	} {
		config := &tls.Config{InsecureSkipVerify: true, Certificates: certs}
		conn := tls.Client(dial(t, fmt.Sprint("127.0.0.1:", port.Port)), config)
		fmt.Fprintln(conn, upDescribe)
		if answer, _ := connprobe.ReadToEnd(t, conn); len(answer) > 0 {
			t.Errorf("%s: got %s", name, answer)
		}
	}
}

// After a crash, the file can name a port that another user's program has by now.
func TestUpPortOfAnotherProgramIsIgnored(t *testing.T) {
	home, port := startUpOnPort(t)
	_, other := startUpOnPort(t)
	port.Port = other.Port
	content, err := json.Marshal(port)
	if err := errors.Join(err, writeFile(filepath.Join(home, upPortFile), content)); err != nil {
		t.Fatal(err)
	}
	if up, err := RunningUp(t.Context(), home); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("RunningUp: %+v, %v", up, err)
	}
}
