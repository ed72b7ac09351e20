// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// These steps are what operators and other systems do.

// target is how an order names its selection.
type target struct {
	selection
	field, value string // as in a webhook
}

func (t target) args() []string {
	return map[string][]string{"session": {t.value}, "group": {"--group", t.value},
		"subject": {"--subject", t.value}, "email": {"--subject", t.value}}[t.field]
}

// choose returns the target of an order. Not all orders can name a group.
func (e *episode) choose(s step, groups bool) target {
	l, p := pick(e.live(), s.who), pick(e.people, s.who)
	switch how := s.how % 8; {
	case how < 3 && l != nil:
		known := l.ids
		if e.cut { // the first node has not seen the extension
			known = known[:len(known)-1]
		}
		return target{selection{login: l}, "session", pick(known, s.detail)}
	case how == 3:
		return target{selection{people: []*person{p}}, "subject", p.subject}
	case how == 4 && groups:
		return target{selection{group: true}, "group", e.group}
	}
	address := cmp.Or(pick(p.addresses, s.detail), pick(e.addresses, s.detail))
	return target{e.byAddress(address), "email", address}
}

// command runs curfew kill, and checks its exit code, its report and its record.
func (e *episode) command(s step, who selection, args ...string) (api.KillResult, error) {
	n, began := e.at(s, "kill %s", strings.Join(args, " ")), time.Now()
	logins := e.kill(who)
	ended := idsOf(logins)
	if e.cut {
		args = append(args, "--wait", "200ms")
	}
	report, result := n.KillJSON(e.t, args...)
	e.lastOrder = time.Now()

	// A refused sign-in can also tell the nodes of a group's member or of a lock's user. The model doesn't track those.
	learned := who.group && len(report.People) > 0 || report.Lock != nil && len(report.Lock.Users) > 0
	var code int
	switch {
	case e.cut:
		code = 3
	case len(ended) > 0 || e.knows(who) || learned || report.Noted:
		code = 0
	case report.Lock != nil:
		code = 7
	default:
		code = 1
	}
	if result.Code != code {
		return report, fmt.Errorf("the exit code is not %d: %+v", code, result)
	}
	if e.cut {
		return report, nil
	}
	if err := sameIDs("the report", report.Sessions, ended); err != nil {
		return report, err
	}
	if err := checkKeptGrants(report, logins); err != nil && !slices.Contains(args, "--local") {
		return report, err
	}
	return report, eventually(func() error { return e.checkKillRecord(began, ended) })
}

func (e *episode) killByCommand(s step) error {
	t := e.choose(s, !e.cut) // only a lock reaches the members of a group at a node that is cut off
	_, err := e.command(s, t.selection, t.args()...)
	return err
}

func (e *episode) killLocally(s step) error {
	t, n := e.choose(s, false), pick(e.Nodes, s.node)
	e.spreading = true
	_, err := e.command(s, t.selection, append(t.args(), "--local", "--run", n.RunDir())...)
	return err
}

func (e *episode) lockByCommand(s step) error {
	t := e.choose(s, true)
	if t.login != nil {
		t.selection = selection{people: []*person{t.login.person}}
	}
	t.selection = e.withLocked(t.selection)
	report, err := e.command(s, t.selection, append(t.args(), "--lock", "--reason", rand.Text())...)
	if err == nil {
		e.locks = append(e.locks, &lock{t.selection, report.Lock.ID})
	}
	return err
}

// unlock lifts a lock, or reactivates a user.
func (e *episode) unlock(s step) error {
	l := pick(e.locks, s.who)
	if l == nil {
		return errSkipped
	}
	e.lift(l)
	defer func() { e.lastOrder = time.Now() }()
	for _, p := range e.people {
		if p.deactivation == l {
			p.deactivation = nil
			return e.patch(e.at(s, "reactivate %s", p.subject), l.id, "replace", "active", true)
		}
	}
	e.at(s, "unlock %s", l.id).MustCurfew(e.t, "unlock", l.id)
	return nil
}

// deactivate uses the directory that knows subjects, or the one that knows only first addresses.
func (e *episode) deactivate(s step) error {
	p := pick(e.humans(), s.who)
	if p.deactivation != nil {
		return errSkipped
	}
	byName := s.how%2 == 1 && !p.everRenamed
	n := e.at(s, "deactivate %s, by name: %t", p.subject, byName)
	l := &lock{selection{people: []*person{p}}, e.users[p]}
	if byName {
		l = &lock{e.byAddress(p.address), e.provision(n, "names", p)}
		p.everRenamed = true // the directory takes a name once
	}
	p.deactivation, e.locks = l, append(e.locks, l)
	e.kill(l.selection)
	e.orders = append(e.orders, selection{address: p.address}) // it stands in for an unknown subject
	err := e.patch(n, l.id, "replace", "active", false)
	e.lastOrder = time.Now()
	return err
}

func (e *episode) webhook(s step) error {
	t := e.choose(s, false)
	n, ended := e.at(s, "webhook for %s %s", t.field, t.value), e.kill(t.selection)
	answer, err := e.send(n, "POST", "/v1/kill", "application/json", fmt.Sprintf("{%q: %q}", t.field, t.value))
	e.lastOrder = time.Now()
	if err != nil {
		return err
	}

	var got api.KillSignaled
	if json.Unmarshal([]byte(answer), &got) != nil || got.Ended != len(ended) {
		return fmt.Errorf("the webhook answers %s, want %d ended sessions", answer, len(ended))
	}

	// The response only has a verdict if something is wrong.
	isKnown := len(ended) > 0 || e.knows(t.selection)
	if isKnown && got.Verdict != nil || !isKnown && (got.Verdict == nil || !got.Verdict.MatchedNobody()) {
		return fmt.Errorf("the webhook answers %s; the user is known: %t", answer, isKnown)
	}
	return nil
}

func (e *episode) logOutAtProvider(s step) error {
	p := pick(e.humans(), s.who)
	e.end(selection{people: []*person{p}})
	_, err := e.send(e.at(s, "the provider logs %s out", p.subject), "POST", "/backchannel-logout/corp",
		"application/x-www-form-urlencoded", "logout_token="+e.provider.logoutToken(e.t, p.subject))
	return err
}

// provision creates a user in a directory, and returns its path.
func (s *site) provision(n *harness.Node, client string, p *person) string {
	path := "/scim/v2/" + client + "/Users"
	answer, err := s.send(n, "POST", path, "application/scim+json",
		fmt.Sprintf(`{"userName": %q, "externalId": %q}`, p.address, p.subject))
	id, err := idIn([]byte(answer), err)
	s.must(err)
	return path + "/" + id
}

func (s *site) patch(n *harness.Node, path, op, attribute string, value any) error {
	_, err := s.send(n, "PATCH", path, "application/scim+json",
		fmt.Sprintf(`{"Operations": [{"op": %q, "path": %q, "value": %s}]}`, op, attribute, fakeprovider.JSON(s.t, value)))
	return err
}

func (s *site) send(n *harness.Node, method, path, kind, body string) (string, error) {
	status, answer := n.Do(s.t,
		harness.Request{Method: method, Path: path, ContentType: kind, Body: body, Token: bearerToken})
	if status/100 != 2 {
		return "", fmt.Errorf("%s %s: %d %s", method, path, status, answer)
	}
	return answer, nil
}
