// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// This file starts today's agent on samples. Their sessions expired long ago, so it moves their times in the unpacked
// copy. It edits the text of the entries, which therefore keep the format of their release.

var (
	storedTime   = regexp.MustCompile(`"20\d\d-\d\d-\d\dT[^"]+"`)
	storedIssuer = regexp.MustCompile(`http://127\.0\.0\.1:\d{5}`)
	storedKey    = regexp.MustCompile(`"key":"[0-9a-f]{64}"`)
)

// editEntries changes the JSON of each session and cutoff in the session file of a state directory.
func editEntries(t *testing.T, state string, edit func(entry string) string) {
	t.Helper()
	db := kit.Must(bbolt.Open(filepath.Join(state, store.FileName), 0, nil))(t)
	defer db.Close()

	kit.Check(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			edited := map[string][]byte{} // a bucket can't change during ForEach
			err := b.ForEach(func(key, value []byte) error {
				if strings.Contains(string(value), `"boot_id":`) {
					entry := []byte(edit(string(value[4:]))) // after the checksum
					sum := crc32.Checksum(entry, crc32.MakeTable(crc32.Castagnoli))
					edited[string(key)] = append(binary.BigEndian.AppendUint32(nil, sum), entry...)
				}
				return nil
			})
			for key, value := range edited {
				kit.Check(t, b.Put([]byte(key), value))
			}
			return err
		})
	}))
}

// revive makes the session files look as if they were written a minute ago, before a reboot. It returns the function
// that has moved their times.
func revive(t *testing.T, states ...string) (move func(text string) string) {
	t.Helper()
	parse := func(quoted string) time.Time { return kit.Must(time.Parse(time.RFC3339, strings.Trim(quoted, `"`)))(t) }

	var recorded time.Time
	editEntries(t, states[0], func(entry string) string {
		var s struct{ Created time.Time }
		kit.Check(t, json.Unmarshal([]byte(entry), &s))
		if s.Created.After(recorded) {
			recorded = s.Created
		}
		return entry
	})

	age := (time.Since(recorded) - time.Minute).Truncate(time.Second)
	move = func(text string) string {
		return storedTime.ReplaceAllStringFunc(text, func(quoted string) string {
			return `"` + parse(quoted).Add(age).Format(time.RFC3339Nano) + `"`
		})
	}
	for _, state := range states {
		editEntries(t, state, func(entry string) string {
			return strings.Replace(move(entry), `"boot_id":"`, `"boot_id":"earlier-`, 1)
		})
	}
	return move
}

// giveKey gives a user's stored sessions the key of other credentials. The samples lack most private keys.
func giveKey(t *testing.T, state, user string, files harness.Credentials) {
	t.Helper()
	key := kit.Must(json.Marshal(session.KeyOf(files.TLS(t, "").Certificates[0].Leaf)))(t)

	given := 0
	editEntries(t, state, func(entry string) string {
		if !strings.Contains(entry, `"subject":"`+user+`"`) || !storedKey.MatchString(entry) {
			return entry
		}
		given++
		return storedKey.ReplaceAllString(entry, `"key":`+string(key))
	})
	if given == 0 {
		t.Fatalf("%s has no session of %s", state, user)
	}
}

// replaceState stops an agent, and gives it another state directory.
func replaceState(t *testing.T, a *harness.Agent, state string) {
	t.Helper()
	a.Stop(t)
	replaceDir(t, a.State(), state)
	kit.Check(t, os.RemoveAll(a.State()+".mark"))       // or the agent would take the state for a restored backup
	if _, err := os.Stat(state + ".mark"); err == nil { // older samples have none
		kit.Check(t, os.Rename(state+".mark", a.State()+".mark"))
	}
	kit.Check(t, exec.Command("chown", "-R", "nobody", a.State()).Run())
}

func replaceDir(t *testing.T, dir, with string) {
	t.Helper()
	kit.Check(t, os.RemoveAll(dir))
	kit.Check(t, os.Rename(with, dir))
}

// startSiteAt starts a site whose provider has a sample's issuer. It runs on a host of its own, where that port is free.
func startSiteAt(t *testing.T, c harness.Config, issuer string) *site {
	t.Helper()
	c.Host = harness.NewNetwork(t, 1).Hosts[0]
	p := startProvider(t)
	p.URL = issuer
	server := &http.Server{Handler: p.Server.Config.Handler}
	listener := kit.Must(c.Host.Listen(strings.TrimPrefix(issuer, "http://")))(t)
	go func() { _ = server.Serve(listener) }() // until the end of the test
	t.Cleanup(func() { server.Close() })

	return startSiteWith(t, c, p)
}

// runRenewed starts the agent, and waits until it has renewed the sample's gateway certificate, which lasts only a week.
func (s *site) runRenewed(t *testing.T) {
	t.Helper()
	s.Run(t)
	laptop := s.NewLaptop(t)
	kit.Eventually(t, "a valid certificate", func() bool {
		conn := tls.Client(laptop.Dial(t, s.Gateway), &tls.Config{InsecureSkipVerify: true}) // only reads the certificate
		defer conn.Close()
		kit.Check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
		kit.Check(t, conn.Handshake())
		return time.Until(conn.ConnectionState().PeerCertificates[0].NotAfter) > time.Hour
	})
}

// A revived site has the files that site.use left at a sample's authority, and the desk of its user.
type revived struct {
	*site
	desk   *desk
	sample string
	listed string              // the live session, as the release has sent it to the user
	killed harness.Credentials // of the session that was killed
}

// prepareSample returns a stopped agent for a sample, which doesn't have the sample's files yet. Its gateway has the
// address that the user knows.
func (r release) prepareSample(t *testing.T, c harness.Config) *revived {
	t.Helper()
	sample := r.sample(t)
	state, client := filepath.Join(sample, "authority"), filepath.Join(sample, "client")
	if r == first { // its clusters must be formed again; without this directory, the state is that of a single agent
		kit.Check(t, os.RemoveAll(filepath.Join(state, "cluster")))
	} else {
		c.Extra += "cluster: {listen: '127.0.0.1:7946', start_alone: true}\n"
		// This file ties the node's key to the machine that recorded the sample.
		kit.Check(t, os.RemoveAll(filepath.Join(state, "cluster", "home.json")))
	}

	current := strings.TrimSpace(kit.ReadFile(t, client, "current"))
	c.Gateway = strings.Replace(current, "_", ":", 1)
	sessionFile := filepath.Join(client, current, "session.json")
	listed := revive(t, state)(kit.ReadFile(t, sessionFile))
	kit.WriteFile(t, sessionFile, listed)

	c.Extra += "audit: {keep: 87600h}\n" // the records keep their times
	s := &revived{site: startSiteAt(t, c, storedIssuer.FindString(listed)), sample: sample, listed: listed}
	s.desk = newDesk(t, s.Program, s.site)
	replaceDir(t, s.desk.home(), client)

	_, s.killed = s.CreateSession(t, "for-its-key", time.Hour)
	s.killed.CA = s.desk.Credentials(t).CA
	giveKey(t, state, "batch/7", s.killed)
	s.Stop(t)
	return s
}

// installSample is prepareSample for an agent that has the sample's state, token key and audit log.
func (r release) installSample(t *testing.T, c harness.Config) *revived {
	t.Helper()
	s := r.prepareSample(t, c)
	replaceState(t, s.Agent, filepath.Join(s.sample, "authority"))
	replaceDir(t, s.RunDir(), filepath.Join(s.sample, "run"))
	kit.Check(t, os.Chmod(s.RunDir(), 0o755))

	audit := filepath.Join(s.Dir, "audit")
	kit.Check(t, os.RemoveAll(audit))
	if r != first {
		kit.Check(t, os.Rename(filepath.Join(s.sample, "audit"), audit))
		const share = `chown -R root:"$(id -g nobody)" "$0" && chmod -R g+rX "$0"` // the proxy process reads it
		kit.Check(t, exec.Command("sh", "-c", share, audit).Run())
	}
	return s
}
