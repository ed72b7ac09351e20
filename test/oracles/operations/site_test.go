// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// All names exist only in the hosts files of the site's machines.
const (
	domain       = ".site.test"
	siteName     = "curfew" + domain
	feedName     = "feed" + domain
	providerName = "login" + domain

	trustFile = "/etc/trusted.pem"
	maxNodes  = 5
	slots     = 32 // for machines, also retired ones
)

// A site has agents, their servers and their users. The switch of its network runs the provider and the shared servers.
type site struct {
	t       *testing.T
	seed    uint64
	random  *rand.Rand
	began   time.Time
	history []string // names of the changes so far
	broken  []string // promises
	results *tally
	book    visitorsBook

	dir      string
	net      *network.Network
	machines []*machine
	dns      map[string]string

	trustedRoots string               // what all systems trust, in PEM
	authorities  []*selfsigned.Issuer // one for each of these roots
	issuer       *selfsigned.Issuer   // of the gateways' certificates; nil: they make their own
	provider     *provider
	services     map[string]server // by the name that users were given

	url       string
	port      string
	login     string  // the command that setup has printed for users
	nodes     []*node // the first one is never retired
	joined    int     // nodes that have ever joined
	lost      *member // will not come back; nil once it is removed
	connector *node
	balancer  *balancer
	sharedURL bool   // several nodes have had the balancer's URL
	outdated  bool   // the nodes run the last release
	backup    string // the file, on the first node

	users      []*user // good users, who keep curfew up running
	traveller  *user   // one of them, whose laptop is mostly off
	guests     *machine
	visitor    *user // signs in before a change, and is killed after it
	killed     []*user
	locked     *user
	mayWarn    bool // the present change may leave the trail inexact
	mayHaveCut bool // the present change may end open connections
}

// startSite sets up one agent and its users. With an odd seed, its URL has no port.
func startSite(t *testing.T, results *tally, seed uint64, outdated bool) *site {
	kit.SkipIfShort(t, "needs the kernel's enforcement")
	peers.Need(t, "unshare", "nsenter", "ip")
	s := &site{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), results: results, outdated: outdated,
		began: time.Now(), net: harness.NewNetwork(t, slots), dns: map[string]string{}}

	dir, err := os.MkdirTemp("", "curfew-life-")
	s.check(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s.check(os.Chmod(dir, 0o755)) // for the proxy's user
	s.dir = dir

	s.port = "443"
	s.url = "https://" + siteName
	if seed%2 == 0 || outdated {
		s.port = "8443"
		s.url += ":8443"
	}

	s.makeAuthorities()
	s.provider = s.startProvider()
	s.setUp()
	s.addUsers()
	s.judge()
	return s
}

// setUp makes the first node, with PostgreSQL, a web application and its own sshd.
func (s *site) setUp() {
	gw := s.newNode("gw")
	gw.isGateway = true
	s.nodes = []*node{gw}
	s.pointSiteAt(gw.address)

	db := s.startPostgres()
	feed := s.startFeed()
	s.services = map[string]server{"db": db, "feed": feed, "ssh": gw.sshd}

	gw.write("/run/secret", s.provider.newSecret(), 0o600)
	printed := gw.must("curfew setup --url " + s.url + " --issuer " + s.provider.URL +
		" --client-id " + fakeprovider.ClientID + " --client-secret-file /run/secret" + gw.sshFlags() +
		" --service name=db,protocol=postgres,upstream=" + db.address +
		" --service name=feed,protocol=http,host=" + feedName + ",upstream=" + feed.address).text()
	s.provider.register(s.find(printed, `redirect URL +(\S+)`))
	s.login = s.find(printed, `curfew login .*`)
	gw.startLine = s.find(printed, `curfew agent .*`)

	gw.edit(func(c object) { c["providers"].([]any)[0].(object)["revalidate"] = object{"every": "5s"} })
	gw.start()
	s.followHints()
}

func (s *site) first() *node { return s.nodes[0] }

// gateways returns the nodes at which people can sign in.
func (s *site) gateways() []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.isGateway })
}

// hosts returns the nodes and the connector.
func (s *site) hosts() []*node {
	if s.connector == nil {
		return s.nodes
	}
	return append(slices.Clone(s.nodes), s.connector)
}

func (s *site) takeSlot() int {
	if len(s.machines) == slots {
		s.t.Fatal("the switch has no free port")
	}
	return len(s.machines)
}

func (s *site) pointSiteAt(address string) {
	s.setDNS(siteName, address)
	s.setDNS(feedName, address)
}

// setDNS changes a name on all machines. Running programs can keep the old address for five seconds.
func (s *site) setDNS(name, address string) {
	s.dns[name] = address

	var hosts strings.Builder
	fmt.Fprintln(&hosts, "127.0.0.1 localhost")
	for name, address := range s.dns {
		fmt.Fprintln(&hosts, address, name)
	}
	for _, m := range s.machines {
		m.write("/etc/hosts", hosts.String(), 0o644)
	}
}

func (s *site) logf(format string, args ...any) {
	fmt.Fprintf(s.t.Output(), "%5.1fs %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// check ends the site after an error of the test's own tools. That is no fault of the product.
func (s *site) check(err error) {
	s.t.Helper()
	kit.Check(s.t, err)
}

func (s *site) read(path string) string {
	s.t.Helper()
	content, err := os.ReadFile(path)
	s.check(err)
	return string(content)
}

// find returns the last group of a pattern in a program's output, or the whole match if it has no group.
func (s *site) find(printed, pattern string) string {
	match := regexp.MustCompile(pattern).FindStringSubmatch(printed)
	if match == nil {
		s.require("programs print the next step", fmt.Errorf("no %q in:\n%s", pattern, printed))
	}
	return match[len(match)-1]
}
