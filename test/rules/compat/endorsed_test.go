// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// endorsedSite has a grant, a revoked grant, and a certificate that has replaced its self-made one.
type endorsedSite struct {
	*site
	grant    api.Grant           // of the user of the desks
	revoked  harness.Credentials // of a user whose grant is revoked
	follower *desk               // has followed the endorsement
	behind   []*desk             // have pinned the self-made certificate, and have not seen the new one
	standing net.Conn            // needs the grant
}

// startEndorsed takes the release's program, or a link to it.
func (r release) startEndorsed(t *testing.T, program string) *endorsedSite {
	s := &endorsedSite{site: startSite(t, harness.Config{Program: program})}
	signIn := func() *desk {
		d := newDesk(t, r.program(t), s.site)
		d.signIn(t, "login", s.Gateway, "--accept-new")
		return d
	}
	s.follower = signIn()
	s.behind = []*desk{signIn(), signIn()}
	_, s.revoked = s.CreateSession(t, "revoked", time.Hour)

	requireGrant(t, s.Agent)
	give := func(who string) api.Grant {
		return kit.Must(s.Control.Grant(t.Context(), api.GrantRequest{Who: who, Name: "prod", Reason: "INC-42"}))(t).Grant
	}
	s.grant = give(subject)
	s.MustCurfew(t, "revoke", give("revoked").ID, "--reason", "done")
	s.standing = s.Connect(t, s.follower.Credentials(t), "echo")

	issued := selfsigned.NewIssuer(t).For(t, "127.0.0.1")
	kit.Check(t, os.WriteFile(filepath.Join(s.Dir, "cert.pem"), issued.Full(), 0o600))
	kit.Check(t, os.WriteFile(filepath.Join(s.Dir, "key.pem"), issued.Key, 0o600))
	kit.Check(t, os.WriteFile(s.revoked.CA, issued.Full(), 0o600))
	s.Reconfigure(t, "\nservices:", "\ntls: {certificate: cert.pem, key: key.pem}\nservices:")
	s.follower.run(t, 0, "status")
	return s
}

func TestUpgradeInPlaceWithGrantsAndAnEndorsedCertificate(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		s := r.startEndorsed(t, program)
		grants := asJSON(t, kit.Must(s.Control.Grants(t.Context()))(t))
		notes := map[string]any{}
		for _, name := range []string{"name.json", "gateway.json", "recorded-config.json"} {
			notes[name] = readJSON(t, s.State(), name)
		}
		// The release records its defaults. The upgrade changes these, so the audit log must say so.
		for _, key := range []string{"services[echo].partition", "services[echo].idle_counts", "sessions.idle_counts"} {
			delete(notes["recorded-config.json"].(map[string]any), key)
		}
		ruleRecords := func() int { return strings.Count(s.MustCurfew(t, "audit", "-o", "json").Stdout, "in grants") }
		recorded := ruleRecords()

		replace(harness.Binary(t))
		s.MustCurfew(t, "upgrade")

		probe.MustWork(t, s.standing)
		keeps(t, "grants", grants, asJSON(t, kit.Must(s.Control.Grants(t.Context()))(t)), "until", "left_seconds")
		for name, before := range notes {
			keeps(t, name, before, readJSON(t, s.State(), name))
		}
		kit.Check(t, contains(s.MustCurfew(t, "audit", "-o", "json").Stdout, "sessions.idle_counts"))
		if now := ruleRecords(); recorded == 0 || now != recorded {
			t.Errorf("the trail has the rule %d times, and had it %d times", now, recorded)
		}
		_, err := s.TryConnect(t, s.revoked, "echo")
		kit.Check(t, contains(fmt.Sprint(err), "access denied"))

		s.follower.Program = harness.Binary(t)
		s.behind[0].Program = harness.Binary(t)
		for _, d := range append(s.behind, s.follower) {
			d.localPort(t, "connect", "echo")
		}

		s.MustCurfew(t, "revoke", s.grant.ID)
		probe.MustBeCut(t, s.standing)
	})
}

// recordEndorsed returns a directory with the state of an endorsedSite, what it has told clients, and its follower.
func (r release) recordEndorsed(t *testing.T) string {
	s := r.startEndorsed(t, r.program(t))
	dir := t.TempDir()

	info := kit.Must(openClient(t, s.follower.home()).Info(t.Context()))(t)
	kit.WriteFile(t, filepath.Join(dir, "endorsement"), info.Endorsements[0])
	kit.Check(t, os.WriteFile(filepath.Join(dir, "grant.json"), kit.Must(json.Marshal(s.grant))(t), 0o600))

	s.Stop(t)
	kit.Must(tool(s.Dir, "cp", "-r", "state", "state.mark", dir))(t)
	kit.Check(t, os.CopyFS(filepath.Join(dir, "client"), os.DirFS(s.follower.home())))
	return dir
}

// Grants and endorsements expire, so no agent is started on this sample.
func TestStoredGrantsAndEndorsement(t *testing.T) {
	each(t, sinceSixth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "endorsed")
		state := filepath.Join(sample, "state")
		checkSessionFile(t, filepath.Join(copyDir(t, sample), "state"))

		_, bootID := entries(t, state)
		disk := openStore(t, state, bootID)
		defer disk.Close()
		grants := slices.DeleteFunc(kit.Must(disk.LoadCutoffs())(t), func(c session.Cutoff) bool { return !c.IsGrant() })
		if len(grants) != 2 {
			t.Errorf("want two grants: %+v", grants)
		}

		var grant api.Grant
		kit.Check(t, json.Unmarshal([]byte(kit.ReadFile(t, filepath.Join(sample, "grant.json"))), &grant))
		signed := kit.Must(endorsement.Parse(kit.ReadFile(t, filepath.Join(sample, "endorsement")), grant.Created))(t)

		user := openClient(t, filepath.Join(sample, "client"))
		keeps(t, "agent", readJSON(t, user.Store.Path("agent.json")),
			asJSON(t, map[string]any{"address": user.Address, "trust": user.Trust}))
		if endorser := user.Trust.Endorser; endorser == nil || *endorser != signed.Signer() {
			t.Errorf("the client's endorser is %v, want %v", endorser, signed.Signer())
		}
	})
}
