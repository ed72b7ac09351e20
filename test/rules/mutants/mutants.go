// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// mutant removes a promise from the code. test must notice.
type mutant struct {
	name     string
	file     string // relative to the root
	from, to string // from occurs once in the file
	test     []string
}

// These are the arguments of go test.
var (
	inSimulation = []string{"./test/oracles/simulation", "-run", "TestFive"}
	inTable      = []string{"./internal/session"}
	inZeroBytes  = []string{"./test/suites/lastbyte", "-batches", "1"}
	inIdentity   = []string{"./agent/identity"}
	inOpenID     = []string{"./agent/identity/openid"}
	inSAML       = []string{"./agent/identity/saml"}
	inBrowsers   = []string{"./proxy", "-run", "Browser"}
	inSignals    = []string{"./agent/kill/signals"}

	inProviderLogout = []string{"./agent/identity/providerlogout"}
)

var mutants = slices.Concat(verdicts, providerMutants,
	basics, afterTheEnd, tunnels, browserMutants, webSettings, overHTTP, emergency, shortCuts, kubernetes,
	localPortMutants,
	programMutants, idleAndHung, behindBalancer, acrossUpgrades, certificateMutants, duringFaults, atTheEdges, orderMutants, accountMutants,
	connectorMutants, newsMutants, pauseMutants, drillMutants, grantMutants, distanceMutants, barMutants,
	roleMutants(), memberMutants(), quorumMutants, statementMutants, processMutants, removedProviderMutants, laptopMutants)

var basics = []mutant{
	// The session table and the cluster protocol.
	{"merge: an end is lost", "internal/session/merge.go",
		"out.Revoked = firstEnd(a.Revoked, b.Revoked)", "out.Revoked = a.Revoked", inSimulation},
	{"merge: a deadline can be later", "internal/session/merge.go",
		"out.Deadline = earlierTime(a.Deadline, b.Deadline)", "out.Deadline = max(a.Deadline, b.Deadline)", inTable},
	{"sessions of a key are ordered only by clocks", "internal/session/takeover.go",
		"cmp.Or(cmp.Compare(e.Generation, generation), ", "cmp.Or(", inTable},
	{"activity is not sent to other nodes", "internal/session/schedule.go",
		"if t.cfg.Peers == nil || !e.active || now < t.activityDueLocked(e) {",
		"if t.cfg.Peers == nil || e.id != (ID{}) {", inSimulation},
	{"ended sessions are forgotten at once", "internal/session/lifecycle.go",
		"if e.summed && now < e.until {", "if e.summed && now < e.until && e.ended == nil {", inSimulation},
	{"ended sessions are forgotten at their deadline", "internal/session/lifecycle.go",
		"if now < t.forgetAtLocked(e) && e.summed {", "if now < t.forgetAtLocked(e) && e.summed && e.ended == nil {", inTable},
	{"a cutoff does not apply to sessions that arrive later", "internal/session/shared.go",
		"} else if w, below := t.cutoffForLocked(s); below {", "} else if w, below := t.cutoffForLocked(s); below && w.Before < 0 {", inTable},
	{"a changed credential requires no new sign-in", "internal/session/fresh.go",
		"return s.Identity.AuthTime.Unix() < w.Fresh", "return s.Identity.AuthTime.Unix() < -w.Fresh", inTable},
	{"no anti-entropy", "agent/cluster/replication/sync.go",
		"err = e.round(ctx, p, timeout)", "err = nil", inSimulation},
	{"missed cutoffs are not requested", "agent/cluster/replication/cutoffs.go",
		"if theirs == nil {", "if theirs == nil || ours != nil {", []string{"./agent/cluster/replication", "-run", "Cutoff"}},
	{"a node is ready before anti-entropy", "agent/cluster/replication/engine.go",
		"ready: cfg.Alone,", "ready: true,", inSimulation},
	{"a restarted node is ready after a comparison with one other", "agent/cluster/replication/engine.go",
		"min((e.quorum.others()+1)/2, maxComparisons)-compared", "1-compared",
		[]string{"./agent/cluster/replication", "-run", "RestartedMinority"}},
	{"lost messages are not sent again", "agent/cluster/replication/outbox.go",
		"return min(wait, resendLast)", "return 1000 * time.Hour", []string{"./agent/cluster/replication", "-run", "Outbox"}},
	{"times of other clocks are not converted", "agent/cluster/replication/timebase.go",
		"reading.Add(m.offset - ", "reading.Add(0*m.offset - ", inSimulation},
	{"half of the nodes are a majority", "agent/cluster/replication/partition.go",
		"2*reachable > q.now.Known", "2*reachable >= q.now.Known", []string{"./agent/cluster/replication"}},
	{"a connection joins an ended session", "internal/session/lifecycle.go",
		"if _, err := t.aliveLocked(e); err != nil {\n\t\treturn 0, 0, err\n\t}", "_, _ = t.aliveLocked(e)", inTable},
	{"an end is not durable", "internal/session/shared.go",
		"if err := t.save(list...); err != nil {", "if err := t.save(); err != nil {",
		[]string{"./test/suites/e2e", "-run", "TestRestartKeepsSessionsAndEnds"}},
	{"an idle deadline moves back", "internal/session/entry.go",
		"at <= e.lastActive {", "at == e.lastActive {", inTable},

	// The kernel.
	{"the gate shuts 300 ms late", "bpf/tagger_linux.go",
		"uint64(deadline), Label: newLabel(label)}", "uint64(deadline) + 300_000_000, Label: newLabel(label)}", inZeroBytes},
	{"the gate ignores a new idle deadline", "bpf/tagger_linux.go",
		"return t.ask(\"move deadline of session\", curfewRequestKindREQUEST_MOVE, &r)", "_ = r\n\treturn nil", []string{"./test/suites/e2e", "-run", "TestIdle"}},
	{"a kill leaves the gate open", "bpf/tagger_linux.go",
		"return t.ask(\"end session\", curfewRequestKindREQUEST_END, &curfewRequest{Number: number})", "return nil",
		[]string{"./bpf", "-run", "TestGateMissingEntryPassesNothing"}},
	{"no sweeps while the proxy process hangs", "agent/daemon/enforcer/sweep.go",
		"case <-ticker.C:", "case <-ticker.C:\n\t\t\tcontinue", []string{"./test/suites/e2e", "-run", "TestProxyStopped"}},
	{"every user may use the control socket", "agent/control/server/peer.go",
		"trusted := p.uid == 0 || p.uid == s.cfg.Settings.Initial.Owner", "trusted := true", []string{"./agent/control/server"}},

	// Between nodes.
	{"a node's certificate may have any issuer", "internal/trust/pki/certificate.go",
		"ExtKeyUsageClientAuth}}); err != nil {", "ExtKeyUsageClientAuth}}); err != nil && now.IsZero() {", []string{"./internal/trust/pki"}},
	{"a removed node is accepted", "internal/trust/pki/pki.go",
		"if r, removed := i.Removal(id); removed {", "if r, removed := i.Removal(id); removed && id == \"\" {", []string{"./internal/trust/pki"}},
	{"a join token has no limit", "internal/trust/pki/join.go",
		"if len(g.Admitted) >= g.Uses {", "if len(g.Admitted) < 0 {", []string{"./internal/trust/pki"}},

	// Signing in.
	{"a user is asked to authenticate again and again", "agent/identity/callback.go",
		"if !lg.requirement.fresh {", "if !lg.requirement.fresh || reason != \"\" {", inIdentity},
	{"the nonce is not checked", "agent/identity/openid/idtoken.go",
		"!= 1 {\n\t\treturn errors.New(\"claim nonce", "== 2 {\n\t\treturn errors.New(\"claim nonce", inOpenID},
	{"a token with an additional audience is accepted", "internal/trust/jose/claims.go",
		"if name != audience && !slices.Contains(trusted, name) {", "if name == \"\" {", inOpenID},
	{"a token for another party is accepted", "agent/identity/openid/idtoken.go",
		"azp != s.cfg.ClientID {", "azp == \"\" {", inOpenID},
	{"the access token need not belong to the ID token", "agent/identity/openid/idtoken.go",
		"if token.AccessTokenHash != \"\" {", "if len(raw) == 0 {", inOpenID},
	{"a token of another type is accepted", "internal/trust/jose/verify.go",
		"if slices.Contains(allowed, ", "if len(allowed) >= 0 || slices.Contains(allowed, ", []string{"./internal/trust/jose"}},
	{"claims that differ only in case are accepted", "internal/trust/jose/claims.go",
		"; dup {", "; dup && other == n {", []string{"./internal/trust/jose"}},
	{"the answer of another provider is accepted", "agent/identity/openid/signin.go",
		"if (s.document.SendsIssuer || iss != \"\") && iss != s.cfg.Issuer {", "if iss == \"?\" {", inOpenID},
	{"PKCE is missing", "agent/identity/openid/authorize.go",
		", oauth2.S256ChallengeOption(r.CodeVerifier)}", "}", inOpenID},
	{"a SAML answer to another request is accepted", "agent/identity/saml/signin.go",
		`return "id-" + r.Nonce`, `return "id-nonce"`, inSAML},
	{"an attacker collects the SAML answer of a victim", "agent/identity/saml/answers.go",
		"[]byte(found.code)) != 1 {", "[]byte(code)) != 1 {", inIdentity},
	{"a SAML answer for another address is accepted", "agent/identity/saml/signin.go",
		"if found.destination != s.cfg.RedirectURL {", "if false {", inSAML},
	{"SAML documents may have comments", "agent/identity/saml/scan.go",
		`return errors.New("the document has a comment")`, "continue", inSAML},
	{"encrypted SAML assertions have no limits", "agent/identity/saml/decrypt.go",
		"RegisterDecrypter(checkedCipher{c})", "RegisterDecrypter(c)", inSAML},
	{"SAML documents may have several assertions", "agent/identity/saml/scan.go",
		"assertions++; depth != 2 || assertions > 1 ||", "assertions++; false ||", inSAML},
	{"a SAML logout request can be used twice", "agent/identity/providerlogout/saml.go",
		"if !h.replays.add(id, time.Now()) {", "if !h.replays.add(id, time.Now()) && false {", inProviderLogout},
	{"a callback in another browser is accepted", "agent/identity/callback.go",
		"if lg.stage != atProvider || !lg.isAt(cb.browsers) {", "if lg.stage != atProvider {", inIdentity},
	{"a one-time code is valid for any key", "agent/identity/callback.go",
		"return lg.key == key", "return !key.IsZero()", inIdentity},
	{"the cookie of an application is valid on other hosts", "agent/identity/web.go",
		`"curfew session cookie " + application`, `"curfew session cookie "`, inIdentity},
	{"a browser can switch to HTTP/2 with an application", "proxy/web/upstream.go",
		`EqualFold(upgrade, "websocket")`, `EqualFold(upgrade, upgrade)`, inBrowsers},
	{"a request can name another host as its target", "proxy/web/request.go",
		`r.URL.Opaque == "" && strings.HasPrefix(r.URL.Path, "/")`, `strings.HasPrefix(r.URL.Path, "")`, inBrowsers},
	{"a one-time code is valid twice", "agent/identity/callback.go",
		"if lg != nil {\n\t\tl.takeLocked(lg)", "if lg != nil && !owns(lg) {\n\t\tl.takeLocked(lg)", inIdentity},
	{"a machine's token is valid for a second key", "internal/session/credential.go",
		"|| other.key == e.key {", "|| other.key != e.key {", inTable},

	// Messages from providers and the policy engine.
	{"an ID token ends sessions", "agent/identity/providerlogout/token.go",
		"if _, has := c[\"nonce\"]; has {", "if _, has := c[\"nonce\"]; has && issuer == \"\" {", inProviderLogout},
	{"no refresh token is asked for", "agent/identity/openid/authorize.go",
		"return variant{[]string{o.Scope}, o.Parameters}", "return variant{}", inOpenID},
	{"userinfo of another user counts", "agent/identity/openid/userinfo.go",
		"err == nil && have != subject", `err == nil && have == ""`, inOpenID},
	{"leaving the last group has no effect", "agent/identity/openid/groups.go",
		"return nil, nil // the user has left", "return before, nil // the user has left", inOpenID},
	{"an unverified address lets its user in", "agent/authz/program.go",
		"p.allow(in, user.Verified())", "p.allow(in, user)", []string{"./agent/authz"}},
	{"a shared grant is revoked", "agent/identity/tokenstore/shared.go",
		" || s.cfg.People.IsSignedIn(issuer, subject)", "", []string{"./agent/identity/tokenstore"}},
	{"a bad request signs everybody out", "agent/identity/tokenstore/refresh.go",
		"return s.refreshed[e.Provider].After(e.unclear)", "return true", []string{"./agent/identity/tokenstore"}},
	{"a logout token is valid twice", "agent/identity/providerlogout/token.go",
		"; used {\n\t\treturn false", "; used && id == \"\" {\n\t\treturn false", inProviderLogout},
	{"a removed provider accepts sign-ins", "agent/identity/openid/provider.go",
		"if p.Removed() {", "if p == nil {", inOpenID},
	{"a logout is lost if the keys were fetched too often", "agent/identity/providerlogout/token.go",
		"if errors.Is(err, jose.ErrTooManyFetches) && h.failures.Allow(source, time.Now()) {", "if errors.Is(err, jose.ErrTooManyFetches) && p == nil {", inProviderLogout},
	{"an old answer of the policy engine is used after a change", "agent/authz/opa/cache.go",
		" || e.asked < since) {", " || e.asked < since && since < 0) {", []string{"./agent/authz/opa"}},
	{"a rule about the time ends nothing", "agent/authz/lookahead.go",
		`case "now":`, `case "never":`, []string{"./test/oracles/deadlines", "-run", "Simulation"}},
	{"a connection's deadline is not put off", "agent/kill/terminator/deadline.go",
		"err != nil && putOff", "putOff", []string{"./test/oracles/deadlines", "-run", "Simulation"}},
	{"an engine is not asked again", "agent/authz/review.go",
		" || a.beginTurn(of)", "", []string{"./test/oracles/deadlines", "-run", "Simulation"}},
	{"an engine's outage has no grace time", "agent/authz/permit.go",
		"return sameClaims(p.identity, user)", "return false", []string{"./agent/authz"}},
	{"an old process keeps the old deadline", "agent/daemon/handover/standin.go",
		"_ = c.relay.link.tell(kindDeadline, deadline{c.record.ID, at})", "",
		[]string{"./test/oracles/deadlines", "-run", "AfterAnUpgrade"}},
	{"a reload during a connect is ignored", "agent/kill/terminator/register.go",
		"if t.Policy.Stale(c) {", "if c == nil {", []string{"./test/suites/e2e", "-run", "TestReloadDuringConnect"}},
	{"tokens are kept when their session ends", "agent/identity/tokenstore/revoke.go",
		"if g, ok := s.Take(id); ok {", "if g, ok := s.Take(id); !ok {", []string{"./agent/identity/tokenstore"}},
	{"a security event may be of any age", "agent/kill/signals/set.go",
		"case now.Sub(iat) > s.maxAge:", "case s.maxAge < 0:", inSignals},
	{"a security event may be a login token", "agent/kill/signals/set.go",
		"if jose.CheckType(token, jose.TypeSecurity) != nil {", "if false {", inSignals},
	{"a transmitter may name any issuer", "agent/kill/signals/subject.go",
		"if named != s.own || named == configured {", "if named == configured {", inSignals},
	{"an event is applied twice", "agent/kill/signals/replaycache.go",
		"; known {\n\t\tr.mu.Unlock()\n\t\treturn true,", "; known && jti == \"\" {\n\t\tr.mu.Unlock()\n\t\treturn true,", inSignals},
	{"a silent policy engine allows", "agent/authz/opa/engines.go",
		"case err != nil:\n\t\treturn session.Refuse(session.ReasonDenied, fmt.Errorf(\"%w: %w\", endtext.ErrNoDecision, err))",
		"case err != nil:\n\t\t_ = endtext.ErrNoDecision\n\t\treturn nil", []string{"./agent/authz/opa"}},

	// The audit trail.
	{"a kill is acknowledged before its record is on the disk", "agent/audit/trail/client.go",
		"for range records {", "for range 0 {", []string{"./agent/audit/trail", "-run", "TestKillWaitsForTheDisk"}},
	{"connections use the room of other records", "agent/audit/trail/budget.go",
		"case !b.essential && full, !u.add(c, n, l):", "case !b.essential && full:",
		[]string{"./agent/audit/trail", "-run", "TestFloodOfOneClass|TestHostileProxy"}},
	{"verify misses a deleted first file", "agent/audit/trail/read.go",
		"case now.First != 0 && r.First > now.First:", "case now.First != 0 && r.First < now.First:",
		[]string{"./agent/audit/trail", "-run", "TestVerifyFindsDeletedFiles"}},
	{"a kill with a silent node is recorded as verified", "agent/api/problemkind.go",
		"{ProblemNodeSilent, fails,", "{ProblemNodeSilent, warns,",
		[]string{"./agent/audit", "-run", "TestKillIsRecordedAs"}},
	{"syslog takes a write for a delivery", "agent/audit/forward/syslog.go",
		"if tcp, ok := socket.(*net.TCPConn); ok {", "if tcp, ok := socket.(*net.TCPConn); ok && tcp == nil {",
		[]string{"./agent/audit/forward", "-run", "TestSyslogLosesNothing"}},
	{"a restart applies old notes of kill --local", "agent/kill/terminator/localkill.go",
		"if l.read += n; n > 0 && err == nil {", "if l.read += n; n < 0 && err == nil {",
		[]string{"./agent/kill/terminator", "-run", "TestNoteIsAppliedOnce"}},
	{"a closed log ends the agent", "cmd/curfew/hostcmd/agent_linux.go",
		"signal.Ignore(syscall.SIGPIPE)", "signal.Reset(syscall.SIGPIPE)",
		[]string{"./test/suites/e2e", "-run", "TestReaderOfTheLogFails"}},
}
