// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newTestHub(t *testing.T) *Hub {
	dir := must(os.MkdirTemp(t.TempDir(), "")) // only for its owner
	node := must(pki.Open(pki.Config{Dir: dir, Name: "gw", Hosts: func() []string { return nil }}))
	alone := catalog.NewSource(func() catalog.Member { return catalog.Member{} }, func() []cluster.Offer { return nil })
	h := New(Config{Dir: dir, Identity: must(node, node.NewRoot()), Clock: hostclock.Clock{}, Catalog: alone})
	h.Connect(&fakeAgent{})
	return h
}

// fakeAgent keeps the origin of the first connector in each published roster.
type fakeAgent struct {
	Agent
	origins []dialout.Origin
}

func (*fakeAgent) Record(api.Caller, string) {}

func (a *fakeAgent) PublishConnectors(roster []catalog.Connector, _ bool) {
	a.origins = append(a.origins, roster[0].Origin)
}

func claimsOf(i int) dialout.Claims {
	return dialout.Claims{Name: fmt.Sprint("web", i), MaxNames: 2 * maxNames}
}

func TestNamesHaveALimit(t *testing.T) {
	h := newTestHub(t)
	for i := range maxNames + 1 {
		if err := h.enter(claimsOf(i)); (err == nil) != (i < maxNames) {
			t.Fatalf("name %d: %v", i, err)
		}
	}
	if err := h.enter(claimsOf(0)); err != nil {
		t.Errorf("a known name: %v", err)
	}
}

func TestAFullMemberTakesOnlyTheFirstSparesOfAName(t *testing.T) {
	h, c := newTestHub(t), claimsOf(0)
	must(0, h.enter(c))
	h.spares = maxSpares
	for n := range dialout.Spares + 1 {
		h.hosts[c.Name].spares = make([]*spare, n)
		if _, err := h.checkRoom(c); (err == nil) != (n < dialout.Spares) {
			t.Errorf("with %d spares: %v", n, err)
		}
	}
}

func TestJoinsOfOneTokenHaveALimit(t *testing.T) {
	h := newTestHub(t)
	authority := must(dialout.AuthorityOf(h.cfg.Identity))
	key := must(h.cfg.Identity.Certificate()).Leaf.RawSubjectPublicKeyInfo
	join := func(id string) error {
		g := dialout.Grant{ID: id, Name: "web", MaxNames: 1, Expires: time.Now().Add(time.Hour).Unix()}
		token := dialout.Token{Addresses: []string{"gw:8443"}, Root: "root", Grant: g, Secret: authority.Secret(g)}
		_, err := h.join(authority, &dialout.Join{Token: token.Text(), Name: g.Name, Key: key}, netip.AddrPort{})
		return err
	}
	joins, err := 0, join("stolen")
	for ; err == nil && joins < 2*defaultNames; joins++ {
		err = join("stolen")
	}
	if !errors.Is(err, errBusy) || joins < defaultNames {
		t.Errorf("after %d joins: %v", joins, err)
	}
	if err := join("other"); err != nil {
		t.Errorf("another token: %v", err)
	}
}

// The test's hub has no cluster, so a removal would panic.
func TestAUsedUpTokenReplacesNoConnector(t *testing.T) {
	h := newTestHub(t)
	must(0, h.enter(dialout.Claims{Name: "web0", Holder: "old", Token: "other", MaxNames: 1}))
	must(0, h.enter(dialout.Claims{Name: "web1", Holder: "own", Token: "replacing", MaxNames: 1}))
	h.cfg.Clock = hostclock.Clock{WallOffset: time.Hour}

	err := h.makeRoom(dialout.Claims{Name: "web0", Holder: "new", Token: "replacing", MaxNames: 1}, nil)
	if err == nil || !strings.Contains(err.Error(), "name limit") {
		t.Errorf("another name: %v", err)
	}
	if err := h.checkNamesOf(dialout.Claims{Name: "web1", Token: "replacing", MaxNames: 1}); err != nil {
		t.Errorf("the token's own name: %v", err)
	}
}
