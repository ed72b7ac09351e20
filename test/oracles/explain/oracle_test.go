// SPDX-License-Identifier: Apache-2.0

//go:build linux

package explain

import (
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var rounds = flag.Int("rounds", 12, "reloads of the oracle")

var (
	people   = []string{"alice", "bob", "carol", "dave"}
	groups   = []string{"dba", "sre", "staff"}
	sources  = []string{"127.0.0.1", "127.0.1.1", "127.0.2.1"}
	services = []string{"db", "cache", "shell"} // the last one has accounts
)

// world is an agent with random rules and people. The judge is what real connections get.
type world struct {
	*harness.Agent
	t         *testing.T
	random    *rand.Rand
	engine    *engine
	upstream  string
	authority string

	config   map[string]string // YAML by service
	sessions map[string]harness.Credentials
	locked   string          // a person, or ""
	open     map[string]link // by the client's address
	seen     map[string]int  // outcomes
}

func TestExplainAndDryRunAgreeWithRealConnections(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	w := &world{t: t, random: rand.New(rand.NewPCG(harness.Seed(), 0)), engine: startEngine(t), upstream: peers.StartEcho(t),
		authority: filepath.Join(t.TempDir(), "authority"), config: map[string]string{},
		sessions: map[string]harness.Credentials{}, open: map[string]link{}, seen: map[string]int{}}

	w.Agent = harness.Start(t, harness.Config{Services: w.yaml()})
	w.MustCurfew(t, "authority", "create", w.authority)
	for _, person := range people {
		w.signIn(person)
	}

	for round := range *rounds {
		w.changeEngine()
		w.changeConfig()
		w.compareReload()

		w.changeLocks()
		w.changeEngine()
		for _, service := range slices.Sorted(maps.Keys(w.config)) {
			w.compareConnections(service)
		}
		if t.Failed() {
			t.Fatalf("seed %d, round %d, with the services:\n%s", harness.Seed(), round, w.yaml())
		}
	}

	t.Log(w.seen)
	for _, outcome := range []string{"allowed", "denied", "locked", "cut", "kept", "refused>allowed", "allowed>refused"} {
		if w.seen[outcome] == 0 {
			t.Errorf("the outcome %q has never occurred", outcome)
		}
	}
}

func (w *world) pick(list ...string) string { return list[w.random.IntN(len(list))] }
func (w *world) oneIn(n int) bool           { return w.random.IntN(n) == 0 }

func (w *world) signIn(person string) {
	var args []string
	for _, group := range groups {
		if !w.oneIn(3) {
			args = append(args, "--group", group)
		}
	}
	_, w.sessions[person] = w.CreateSession(w.t, person, time.Hour, args...)
}

func (w *world) rule(depth int) string {
	if depth > 0 && !w.oneIn(3) {
		return "(" + w.rule(depth-1) + w.pick(" && ", " || ", " || ") + w.rule(depth-1) + ")"
	}
	return w.pick(
		fmt.Sprintf(`%q in identity.groups`, w.pick(groups...)),
		fmt.Sprintf(`identity.groups.exists(g, g == %q)`, w.pick(groups...)),
		fmt.Sprintf(`identity.subject != %q`, w.pick(people...)),
		fmt.Sprintf(`!cidr("%s/32").containsIP(source)`, w.pick(sources...)),
		`now - session.created < duration("2h")`,
		w.pick(`now < timestamp("2001-01-01T00:00:00Z")`, `identity.groups[2] != ""`, "true"),
	)
}

// changeConfig replaces or removes some services, and writes the file.
func (w *world) changeConfig() {
	for _, name := range services {
		if w.config[name] != "" && w.oneIn(3) {
			continue
		}
		if name != services[0] && w.oneIn(6) {
			delete(w.config, name)
			continue
		}

		s := fmt.Sprintf("name: %s, upstream: %s, allow: '%s'", name, w.upstream, w.rule(2))
		if w.oneIn(8) {
			s += w.pick(", require: {amr: [hwk]}", ", require: {max_age: 1h}")
		}
		if w.oneIn(2) { // without a cache and a period, only a reload changes what an engine has said
			s += fmt.Sprintf(", opa: {url: '%s', timeout: 5s, cache: 0s, revalidate: {every: 0s}}", w.engine.url)
		}
		if name == "shell" {
			s += fmt.Sprintf(", protocol: ssh, authority_file: %s, gateway_addresses: [127.0.0.1], "+
				"accounts: [{name: deploy, allow: '%s'}, {name: admin, allow: '%s'}]", w.authority, w.rule(1), w.rule(0))
		}
		w.config[name] = "  - {" + s + "}\n"
	}
	w.Configure(w.t, harness.Config{Services: w.yaml()})
}

// yaml returns the random services, and a lobby that admits everybody.
func (w *world) yaml() string {
	lobby := fmt.Sprintf("  - {name: lobby, upstream: %s, allow: true}\n", w.upstream)
	return lobby + strings.Join(slices.Sorted(maps.Values(w.config)), "")
}

// changeEngine makes the engine refuse another fifth of all questions.
func (w *world) changeEngine() {
	salt := w.random.Uint64()
	w.engine.use(func(q question) any { return crc32.ChecksumIEEE(fmt.Append(nil, salt, q))%5 != 0 })
}

// changeLocks lifts the lock, or makes one.
func (w *world) changeLocks() {
	if w.locked != "" {
		w.MustCurfew(w.t, "unlock", "--subject", w.locked)
		w.signIn(w.locked)
		w.locked = ""
	} else if w.oneIn(2) {
		w.locked = w.pick(people...)
		w.MustCurfew(w.t, "lock", "--subject", w.locked, "--reason", "test")
		w.dropEnded()
	}
}

// dropEnded forgets the connections that no longer work, and returns their addresses.
func (w *world) dropEnded() (ended []string) {
	for address, l := range w.open {
		if !l.works(w.t) {
			ended = append(ended, address)
			delete(w.open, address)
		}
	}
	slices.Sort(ended)
	return ended
}

func (w *world) compareConnections(service string) {
	source := w.pick(sources...)
	q := api.ExplainQuery{Service: service, Source: netip.MustParseAddr(source)}

	var listed, admitted []string
	for _, a := range explain(w.t, w.Agent, q).Nodes[0].Access {
		listed = append(listed, a.Subject)
	}

	for _, q.Subject = range people {
		e := explain(w.t, w.Agent, q)
		anywhere := explain(w.t, w.Agent, api.ExplainQuery{Service: service, Subject: q.Subject}).Nodes[0].Access[0]
		access := e.Nodes[0].Access[0]

		l := dial(w.t, w.Agent, w.sessions[q.Subject], service, source)
		works := l.works(w.t)
		if works {
			admitted = append(admitted, q.Subject)
			w.open[l.LocalAddr().String()] = l
			w.seen["allowed"]++
		} else {
			w.seen[access.Reason]++
		}

		marked := slices.ContainsFunc(access.Conditions, func(c api.Condition) bool { return c.Refuses })
		if (e.Answer == api.AccessAllowed) != works || marked == works || (access.Reason == "locked") != (q.Subject == w.locked) {
			w.t.Errorf("%s at %s from %s: the connection works: %t, but explain says %+v", q.Subject, service, source, works, e)
		}

		certain := anywhere.SourceFrom == api.SourceNone && anywhere.Answer != api.AccessUnknown
		assumed := anywhere.Answer == api.AccessAllowed && strings.Contains(w.config[service], "opa:")
		if certain && !assumed && (anywhere.Answer == api.AccessAllowed) != works {
			w.t.Errorf("%s at %s from %s: the connection works: %t, but for all addresses: %+v", q.Subject, service, source,
				works, anywhere)
		}
	}

	if !slices.Equal(listed, admitted) {
		w.t.Errorf("%s from %s: explain lists %v, but %v get in", service, source, listed, admitted)
	}
}

func (w *world) compareReload() {
	source := w.pick(sources...)
	before := w.tryAll(source)
	for _, person := range people { // shows the agent the address
		l := dial(w.t, w.Agent, w.sessions[person], "lobby", source)
		defer l.Close()
		if l.works(w.t) == (person == w.locked) {
			w.t.Errorf("the lobby is wrong about %s", person)
		}
	}

	trial := reloadResult(w.t, w.Agent, "--dry-run")
	predicted := addressesIn(trial.Cut)
	if ended := w.dropEnded(); len(ended) > 0 {
		w.t.Errorf("the dry run or an explanation has cut %v", ended)
	}

	reported := addressesIn(reloadCuts(w.t, w.Agent))
	ended := w.dropEnded()
	if !slices.Equal(predicted, ended) || !slices.Equal(reported, ended) {
		w.t.Errorf("the reload terminated %v; the dry run said %v, and the reload %v", ended, predicted, reported)
	}
	w.seen["cut"] += len(ended)
	w.seen["kept"] += len(w.open)

	w.compareAccess(trial.Access, before, w.tryAll(source))
}

// tryAll returns what each person gets at each service, by "PERSON at SERVICE". It leaves no new connection open.
func (w *world) tryAll(source string) map[string]string {
	answers := map[string]string{}
	for _, service := range services {
		for _, person := range people {
			l := dial(w.t, w.Agent, w.sessions[person], service, source)
			answers[person+" at "+service] = api.AccessRefused
			if l.works(w.t) {
				answers[person+" at "+service] = api.AccessAllowed
			}
			l.Close()
		}
	}

	harness.Eventually(w.t, "the agent to notice the closed connections", func() error {
		list, _, err := w.Control.FindConnections(w.t.Context(), control.Filter{Limit: 1000})
		list = slices.DeleteFunc(list, func(c api.ConnectionInfo) bool { return c.Service == "lobby" })
		if len(list) != len(w.open) {
			return fmt.Errorf("%d connections, want %d", len(list), len(w.open))
		}
		return err
	})
	return answers
}

func (w *world) compareAccess(changes *api.AccessChanges, before, after map[string]string) {
	predicted := map[string]string{}
	for _, c := range changes.List {
		for _, p := range c.People {
			if c.Account == "" {
				predicted[p.Subject+" at "+c.Service] = c.Before + ">" + c.After
			}
		}
	}

	actual := map[string]string{}
	for key := range before {
		if before[key] != after[key] {
			actual[key] = before[key] + ">" + after[key]
			w.seen[actual[key]]++
		}
	}

	if !maps.Equal(predicted, actual) {
		w.t.Errorf("the reload has changed %v; the dry run said %v", actual, predicted)
	}
}

func addressesIn(cuts *api.ReloadCuts) (list []string) {
	for _, cut := range cuts.List {
		list = append(list, cut.Source.String())
	}
	slices.Sort(list)
	return list
}
