// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/vishvananda/netlink"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const siteServices = `  - name: orders-db
    protocol: postgres
    upstream: %q
    allow: 'identity.groups.exists(g, g in ["dba", "analysts", "contractors"]) || "prod" in grants'
  - {name: cache, protocol: redis, upstream: %q, allow: 'true'}
  - {name: queue, upstream: %q, allow: 'true'}
`

const siteRules = `sessions: {absolute_timeout: 8h, idle_timeout: 0s}
admins: [{allow: '"security" in identity.groups', roles: [view, kill]}]
grants: [{name: prod, max: 4h, give: '"security" in identity.groups'}]
`

// site is the company in the pictures: a provider, a cluster, its servers and the staff.
//
// The wall clock of the first node begins in the past, and jumps forward at each restart. So sessions get their ages
// within seconds. No connection outlasts a restart, so long accesses need sample records.
type site struct {
	provider *oidc.Provider
	nodes    map[string]*harness.Agent
	people   map[string]*person

	services, extra string // YAML of each node

	offsetFile string            // has the offset of the first node's wall clock
	ago        time.Duration     // how far that clock is behind
	past       []api.AuditRecord // the first node's records up to its last stop, by that clock
	samples    []api.AuditRecord
}

type person struct {
	name, group, address string

	user    *sso.User
	session api.SessionInfo
}

// startSite starts the first node, some time ago.
func startSite(t *testing.T, ago time.Duration) *site {
	kit.Need(t, kit.Namespaces) // sendFrom changes a route

	s := &site{people: map[string]*person{}, offsetFile: filepath.Join(t.TempDir(), "offset")}
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	options := sso.ProviderOptions(gateway)

	for _, p := range staff {
		s.people[p.name] = &p
		options.Users[p.name] = oidc.Claims{"email": p.name + "@example.com", "email_verified": true,
			"groups": []string{p.group}}

		address := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(p.address))}
		kit.Check(t, netlink.AddrAdd(loopback, address))
		t.Cleanup(func() { kit.Check(t, netlink.AddrDel(loopback, address)) })
	}

	s.provider = oidc.Start(t, options)
	s.services = fmt.Sprintf(siteServices, peers.Postgres(t), peers.Redis(t), peers.StartEcho(t))
	s.extra = sso.ProviderYAML(t, s.provider.Issuer, "", siteRules)

	s.setClock(t, ago)
	config := harness.Config{
		Name: "gw-1", Gateway: gateway, Services: s.services, Extra: s.extra + harness.OwnCluster(t),
		Wrapper: []string{"sh", "-c", `CURFEW_TEST_WALL_OFFSET=$(cat "$0") exec "$@"`, s.offsetFile},
	}
	first := harness.Start(t, config)
	s.nodes = map[string]*harness.Agent{first.Name: first}
	return s
}

func (s *site) setClock(t *testing.T, ago time.Duration) {
	s.ago = ago
	kit.Check(t, os.WriteFile(s.offsetFile, []byte((-ago).String()), 0o600))
}

// skipTo restarts the first node at a later time. Audit records have the host's time in spite of the offset, so the
// skip to the present writes the trail anew: with the times of the node's clock, and with the samples.
func (s *site) skipTo(t *testing.T, ago time.Duration) {
	first := s.nodes["gw-1"]
	first.Stop(t)

	dir := filepath.Join(first.Dir, "audit")
	records, err := trail.Follow(dir, uint64(len(s.past))).Next(1000)
	kit.Check(t, err)
	for _, record := range records {
		record.Time = record.Time.Add(-s.ago)
		s.past = append(s.past, record)
	}

	if ago == 0 {
		replaceTrail(t, dir, append(s.past, s.samples...))
	}

	s.setClock(t, ago)
	first.Run(t)
}

// sample makes up the opening or the close of a connection to orders-db.
func (s *site) sample(name, action string, ago time.Duration, reason string, grants ...string) {
	p := s.people[name]
	id := p.session.Identity
	record := api.AuditRecord{
		Time: time.Now().Add(-ago), Node: "gw-1", Action: action, Reason: reason, Service: "orders-db",
		Session: p.session.ID, Issuer: id.Issuer, Subject: id.Subject, Email: id.Email,
		Source: netip.AddrPortFrom(netip.MustParseAddr(p.address), 0),
	}
	if len(grants) > 0 {
		record.Grants = &grants
	}
	s.samples = append(s.samples, record)
}

func replaceTrail(t *testing.T, dir string, records []api.AuditRecord) {
	info, err := os.Stat(dir)
	kit.Check(t, err)
	kit.Check(t, os.RemoveAll(dir))

	group := int(info.Sys().(*syscall.Stat_t).Gid)
	writer, err := trail.Open(trail.Config{Dir: dir, GID: group, Keep: 24 * time.Hour, MaxSize: 1 << 30})
	kit.Check(t, err)
	defer func() { kit.Check(t, writer.Close()) }()

	for _, record := range records {
		line, err := json.Marshal(record)
		kit.Check(t, err)
		kit.Check(t, writer.Append(true, line))
	}
}

// join starts another node.
func (s *site) join(t *testing.T, name string) {
	token := strings.TrimSpace(s.nodes["gw-1"].MustCurfew(t, "cluster", "token").Stdout)
	s.nodes[name] = harness.Start(t, harness.Config{
		Name: name, Services: s.services, Extra: s.extra + harness.OwnCluster(t),
		Args: []string{"--join", token},
	})
}

var loopback = &netlink.Device{Name: "lo", Index: 1}

// sendFrom gives new connections to 127.0.0.1 the address of a person, until restore is called. The provider and
// Chromium work only on that address, so people cannot have hosts of their own.
func (s *site) sendFrom(t *testing.T, name string) (restore func()) {
	setSource := func(address string) {
		kit.Check(t, netlink.RouteReplace(&netlink.Route{
			Table: syscall.RT_TABLE_LOCAL, Type: syscall.RTN_LOCAL, Scope: netlink.SCOPE_HOST, LinkIndex: loopback.Index,
			Dst: netlink.NewIPNet(net.IPv4(127, 0, 0, 1)), Src: net.ParseIP(address),
		}))
	}

	setSource(s.people[name].address)
	return func() { setSource("127.0.0.1") }
}

// signIn runs curfew login on a person's laptop.
func (s *site) signIn(t *testing.T, name string) {
	defer s.sendFrom(t, name)()

	first := s.nodes["gw-1"]
	p := s.people[name]
	p.user = sso.NewUser(t, first, name)
	p.user.MustLogin(t)

	sessions, err := first.Control.Sessions(t.Context(), name, false)
	if err != nil || len(sessions) != 1 {
		t.Fatalf("the sessions of %s: %+v, %v", name, sessions, err)
	}
	p.session = sessions[0]
}

// order runs an administrator's command on carol's laptop, and returns its output.
func (s *site) order(t *testing.T, args ...string) string {
	defer s.sendFrom(t, "carol")()
	return s.people["carol"].user.MustCurfew(t, append(args, "--agent", s.nodes["gw-1"].Gateway)...).Stdout
}

// grant gives a person the grant prod, and returns its name in audit records.
func (s *site) grant(t *testing.T, name, reason string) string {
	output := s.order(t, "grant", name+"@example.com", "prod", "--for", "4h", "--reason", reason, "-o", "json")

	var given api.GrantResult
	kit.Check(t, json.Unmarshal([]byte(output), &given))
	return fmt.Sprintf("prod (%s)", given.Grant.ID)
}

func (s *site) dial(t *testing.T, name, node, service string) *tls.Conn {
	p := s.people[name]
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(p.address)}}
	conn, err := tls.DialWithDialer(dialer, "tcp", s.nodes[node].Gateway, p.user.Credentials(t).TLS(t, service))
	kit.Check(t, err)
	return conn
}

// tryInVain makes a connection that the first node refuses.
func (s *site) tryInVain(t *testing.T, name, service string) {
	conn := s.dial(t, name, "gw-1", service)
	defer conn.Close()

	greeting, _ := messagesFor(t, service, 0)
	kit.Check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
	_, _ = conn.Write(greeting) // the refusal may come first

	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s is not refused at %s", name, service)
	}
}

// connect opens a connection that asks for some bytes ten times a second, until it is cut or the test ends.
func (s *site) connect(t *testing.T, name, node, service string, size int) {
	conn := s.dial(t, name, node, service)

	var running sync.WaitGroup
	t.Cleanup(func() {
		conn.Close()
		running.Wait()
	})

	greeting, request := messagesFor(t, service, size)
	kit.Check(t, conn.SetReadDeadline(time.Now().Add(harness.Timeout)))
	_, writeErr := conn.Write(greeting)
	_, readErr := conn.Read(make([]byte, 1))
	kit.Check(t, errors.Join(writeErr, readErr, conn.SetReadDeadline(time.Time{})))

	running.Go(func() { _, _ = io.Copy(io.Discard, conn) }) // until the end of the connection
	running.Go(func() {
		for range time.Tick(100 * time.Millisecond) {
			if _, err := conn.Write(request); err != nil {
				return
			}
		}
	})
}

// messagesFor returns the first message to a service, and a request whose answer has about some size.
func messagesFor(t *testing.T, service string, size int) (greeting, request []byte) {
	switch service {
	case "orders-db":
		startup := pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30,
			Parameters: map[string]string{"user": "postgres"}}
		greeting, err := startup.Encode(nil)
		kit.Check(t, err)

		query := pgproto3.Query{String: fmt.Sprintf("SELECT repeat('x', %d)", size)}
		request, err := query.Encode(nil)
		kit.Check(t, err)
		return greeting, request
	case "cache":
		return []byte("*1\r\n$4\r\nPING\r\n"),
			fmt.Appendf(nil, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", size, strings.Repeat("x", size))
	default:
		return []byte("hello"), make([]byte, size)
	}
}
