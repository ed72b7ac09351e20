// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// Files of a Store. The first ones are for psql, redis-cli and other programs.
const (
	CertFile   = "cert.pem"   // the client's certificate
	KeyFile    = "key.pem"    // the client's private key (PKCS #8)
	CAFile     = "ca.pem"     // the authorities that issued the agent's certificate
	PKCS8File  = "key.pk8"    // the private key in DER, for Java
	PKCS12File = "client.p12" // key and certificate (PKCS #12), for browsers and Java; see PKCS12Password

	agentFile   = "agent.json"   // address and trust
	sessionFile = "session.json" // the last known state of the session
	currentFile = "current"      // in the home directory: the agent of the last sign-in
)

// homeFormat covers all files below Home.
var homeFormat = atomicfile.Format{Name: "client", Version: 1}

// Home returns the directory with the stores of all agents: curfew, in the user's configuration directory. It
// returns an error if a newer release has changed the format of the files there.
func Home() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("find the configuration directory: %w", err)
	}
	home := filepath.Join(dir, "curfew")
	return home, homeFormat.Check(home)
}

// Store is a directory with the user's files for one agent. Only the user can read it. Files are replaced atomically, so several
// processes can use a store at the same time.
type Store struct {
	home string
	dir  string

	cluster atomic.Pointer[loadedCluster] // see loadCluster
}

// OpenStore returns the store for an agent. Its directory may be missing.
func OpenStore(home string, agent Address) *Store {
	return &Store{home: home, dir: filepath.Join(home, agent.dirName())}
}

// Path returns the path of one of the store's files.
func (s *Store) Path(file string) string { return filepath.Join(s.dir, file) }

// Known reports whether Connect has stored the agent.
func (s *Store) Known() bool {
	_, err := s.loadAgent()
	return err == nil
}

// known is the content of agentFile.
type known struct {
	Address Address `json:"address"`
	Trust   Trust   `json:"trust"`
}

func (s *Store) loadAgent() (known, error) {
	var k known
	if err := homeFormat.Check(s.home); err != nil {
		return k, err
	}
	err := s.readJSON(agentFile, &k)
	s.completeTrust(&k.Trust)
	return k, err
}

// SaveLogin replaces the key and the session, and makes this agent the current one.
func (s *Store) SaveLogin(k *Key, sess api.Session) error {
	if err := homeFormat.Claim(s.home); err != nil {
		return err
	}
	files, err := k.Files()
	if err != nil {
		return err
	}
	defer s.lockKey()()
	if old, err := s.LoadKey(); err != nil || !bytes.Equal(old.Certificate[0], k.cert.Raw) {
		if err := s.removeSSHFiles(); err != nil {
			return err
		}
	}
	for _, f := range files {
		if err := s.write(f.Name, f.Data); err != nil {
			return err
		}
		clear(f.Data)
	}
	if err := s.writeJSON(sessionFile, sess); err != nil {
		return err
	}
	return writeFile(filepath.Join(s.home, currentFile), []byte(filepath.Base(s.dir)+"\n"))
}

// lockKey keeps the end of an old session from wiping the key of a sign-in at the same moment.
func (s *Store) lockKey() (unlock func()) { return awaitLock(filepath.Join(s.home, "keys.lock")) }

// lockTimeout limits the wait for another process that changes a file. It can have been stopped.
const lockTimeout = 10 * time.Second

// awaitLock locks a file. If it gets no lock, the caller goes on without one.
func awaitLock(path string) (unlock func()) {
	for until := time.Now().Add(lockTimeout); ; time.Sleep(5 * time.Millisecond) {
		unlock, err := lockFile(path)
		if err == nil {
			return unlock
		}
		if !errors.Is(err, ErrUp) || time.Now().After(until) {
			return func() {}
		}
	}
}

// LoadKey returns the client's key. It returns an *api.Error with a hint if there is none.
func (s *Store) LoadKey() (tls.Certificate, error) {
	cert, err := tls.LoadX509KeyPair(s.Path(CertFile), s.Path(KeyFile))
	if err == nil {
		return cert, nil
	}
	if last, unknown := s.LoadSession(); errors.Is(err, fs.ErrNotExist) || unknown == nil && last.Ended != nil { // another process wipes the key
		return cert, s.notSignedIn()
	}
	return cert, &api.Error{Code: api.CodeNoCertificate, Cause: err,
		Message: fmt.Sprintf("can't use the client key in %s: %v", s.dir, err), Hint: "run `curfew login` again"}
}

// certificate returns the client's certificate in DER, or nil. That is much cheaper than LoadKey.
func (s *Store) certificate() []byte {
	text, _ := os.ReadFile(s.Path(CertFile)) // empty if nobody is signed in
	if block, _ := pem.Decode(text); block != nil {
		return block.Bytes
	}
	return nil
}

// notSignedIn returns the error for a missing key, with the reason why the last session ended, if that is known.
func (s *Store) notSignedIn() error {
	if sess, err := s.LoadSession(); err == nil && sess.Ended != nil {
		return Ended(sess)
	}
	return &api.Error{Code: api.CodeNoCertificate, Message: "you are not signed in", Hint: "run `curfew login`"}
}

// SaveSession stores the state of the session of a key, and wipes the key if the session has ended. It does nothing if the store has
// another key by now: the tunnel of an old session can end after a new sign-in.
func (s *Store) SaveSession(of tls.Certificate, sess api.Session) error {
	defer s.lockKey()()
	if now, err := s.LoadKey(); err != nil || !bytes.Equal(now.Certificate[0], of.Certificate[0]) {
		return nil
	}
	if err := s.writeJSON(sessionFile, sess); err != nil {
		return err
	}
	if sess.Ended != nil {
		return s.WipeKey()
	}
	return nil
}

// LoadSession returns the last known state of the session, or fs.ErrNotExist.
func (s *Store) LoadSession() (api.Session, error) {
	var sess api.Session
	err := s.readJSON(sessionFile, &sess)
	return sess, err
}

// ForgetEnded removes the stored session if it has ended. A newer sign-in stays.
func (s *Store) ForgetEnded() error {
	defer s.lockKey()()
	if sess, err := s.LoadSession(); err != nil || sess.Ended == nil {
		return nil
	}
	if err := retryInUse(func() error { return os.Remove(s.Path(sessionFile)) }); err != nil {
		return fmt.Errorf("forget the session: %w", err)
	}
	return nil
}

// WipeKey overwrites and removes the files of the client's key, if they exist.
func (s *Store) WipeKey() error {
	for _, file := range []string{KeyFile, PKCS8File, PKCS12File, CertFile} {
		path := s.Path(file)
		overwrite(path)
		if err := retryInUse(func() error { return os.Remove(path) }); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("wipe client key: %w", err)
		}
	}
	return s.removeSSHFiles()
}

// overwrite fills a file with zeros. That is best effort: not every file system writes in place.
func overwrite(path string) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()

	if info, err := f.Stat(); err == nil {
		_, _ = f.Write(make([]byte, info.Size()))
		_ = f.Sync()
	}
}

// CurrentAgent returns the address of the agent of the last sign-in.
func CurrentAgent(home string) (Address, error) {
	none := &api.Error{Code: api.CodeNotFound, Message: "you haven't signed in to an agent yet",
		Hint: "run `curfew login HOST`; your administrator can tell you the host"}
	name, err := os.ReadFile(filepath.Join(home, currentFile))
	if err != nil {
		return Address{}, none
	}
	s := &Store{home: home, dir: filepath.Join(home, filepath.Base(strings.TrimSpace(string(name))))}
	k, err := s.loadAgent()
	if err != nil || k.Address.IsZero() {
		return Address{}, none
	}
	return k.Address, nil
}

func (s *Store) readJSON(file string, v any) error {
	b, err := os.ReadFile(s.Path(file))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("read %s: %w", s.Path(file), err)
	}
	return nil
}

func (s *Store) writeJSON(file string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", file, err)
	}
	return s.write(file, append(b, '\n'))
}

// write checks the format each time, because `curfew up` can run on after an upgrade.
func (s *Store) write(file string, data []byte) error {
	if err := homeFormat.Check(s.home); err != nil {
		return err
	}
	return writeFile(s.Path(file), data)
}

// writeFile replaces a file, and creates its directory if that is missing. Only the user can read them.
func writeFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	if err := retryInUse(func() error { return atomicfile.Write(path, data) }); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func encodeCerts(chain []*x509.Certificate) []byte {
	var out []byte
	for _, c := range chain {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return out
}
