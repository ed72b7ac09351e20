// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// clock is a wall clock that a test sets.
type clock struct{ now time.Time }

func (c *clock) read() time.Time { return c.now }

func open(t testing.TB, dir, name string, c *clock) *Identity {
	t.Helper()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	i, err := Open(Config{Dir: dir, Name: name, Hosts: func() []string { return []string{name + ".example", "10.0.0.1"} }, Now: c.read})
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func found(t testing.TB, name string, c *clock) *Identity {
	t.Helper()
	i := open(t, t.TempDir(), name, c)
	must(t, i.NewRoot())
	return i
}

func chain(t testing.TB, i *Identity) []*x509.Certificate {
	t.Helper()
	own, err := i.Certificate()
	must(t, err)
	return parsed(t, own.Certificate)
}

func parsed(t testing.TB, ders [][]byte) (list []*x509.Certificate) {
	t.Helper()
	for _, der := range ders {
		c, err := x509.ParseCertificate(der)
		must(t, err)
		list = append(list, c)
	}
	return list
}

// dialTo connects to an authority in this process.
func dialTo(t testing.TB, authority *Identity) Dial {
	return func(_ context.Context, _ string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
		if err := verify(chain(t, authority)); err != nil {
			return nil, err
		}
		here, there := net.Pipe()
		go func() { _, _, _ = authority.Admit(there, func(string) error { return nil }); _ = there.Close() }() // the joining node gets the error
		return here, nil
	}
}

// nobody is a function for Join that remembers nothing.
func nobody(string, string) error { return nil }

func token(t testing.TB, authority *Identity, uses int) Token {
	t.Helper()
	made, err := authority.NewToken([]string{"a:1"}, time.Hour, uses)
	must(t, err)
	read, err := ParseToken(made.Text())
	must(t, err)
	return read
}

func join(t testing.TB, authority *Identity, name string, c *clock) *Identity {
	t.Helper()
	i := open(t, t.TempDir(), name, c)
	must(t, i.Join(t.Context(), token(t, authority, 1), dialTo(t, authority), func(at, addr string) error {
		if at != authority.ID() || addr != "a:1" {
			t.Errorf("joined %s at %s", at, addr)
		}
		return nil
	}))
	return i
}

func TestANodeJoinsByTokenAndIsItsKey(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	for _, pair := range [][2]*Identity{{a, b}, {b, a}} {
		if id, err := pair[0].Verify(chain(t, pair[1])); err != nil || id != pair[1].ID() {
			t.Errorf("verified as %q, %v; want %q", id, err, pair[1].ID())
		}
	}
	if again := open(t, b.cfg.Dir, "b", c); again.ID() != b.ID() || again.Cluster() != a.Cluster() || again.ResetKey() != b.ResetKey() {
		t.Error("a restart changed the ID of the node")
	}
	before := b.ID()
	err := b.Join(t.Context(), token(t, a, 1), dialTo(t, a), nobody)
	must(t, err)
	if b.ID() == before || !b.Was(before) {
		t.Error("a node that joins again keeps its key, or forgets its sessions")
	}
}

func TestOnlyAValidTokenLetsIn(t *testing.T) {
	c := &clock{time.Now()}
	a, stranger := found(t, "a", c), found(t, "stranger", c)
	used, expired, kept := token(t, a, 1), token(t, a, 1), token(t, a, 2)
	n := open(t, t.TempDir(), "n", c)
	for range 2 { // the second time with another key
		err := n.Join(t.Context(), kept, dialTo(t, a), nobody)
		must(t, err)
	}
	err := n.Join(t.Context(), used, dialTo(t, a), nobody)
	must(t, err)
	for name, tt := range map[string]struct {
		token Token
		at    *Identity
		later time.Duration
	}{
		"used up":                       {used, a, 0},
		"used up by two":                {kept, a, 0},
		"a wrong secret":                {Token{Addrs: expired.Addrs, Root: expired.Root, ID: expired.ID, Secret: []byte("x")}, a, 0},
		"of another cluster":            {token(t, stranger, 1), a, 0},
		"another cluster that answers":  {expired, stranger, 0},
		"a member that is no authority": {expired, join(t, a, "member", c), 0},
		"expired":                       {expired, a, 2 * time.Hour},
	} {
		c.now = c.now.Add(tt.later)
		if err := open(t, t.TempDir(), "n", c).Join(t.Context(), tt.token, dialTo(t, tt.at), nobody); err == nil {
			t.Errorf("%s: admitted", name)
		}
		c.now = c.now.Add(-tt.later)
	}
}

func TestAMemberCanNeitherAdmitNorRemoveNorPromote(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	_, err1 := b.NewToken(nil, time.Hour, 1)
	_, err2 := b.Remove(a.ID(), "a")
	_, err3 := b.RootKey()
	_, err4 := b.Sign(b.ID(), []byte("{}"))
	for _, err := range []error{err1, err2, err3, err4} {
		if !errors.Is(err, ErrNotAuthority) {
			t.Errorf("%v", err)
		}
	}
	foreign, err := found(t, "c", c).RootKey()
	must(t, err)
	if b.TakeRootKey(foreign) == nil {
		t.Error("took the root key of another cluster")
	}
	key, err := a.RootKey()
	must(t, err)
	must(t, b.TakeRootKey(key))
	join(t, b, "d", c) // now it can
}

func TestARemovedNodeIsRefusedAndLearnsIt(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b, other := join(t, a, "b", c), join(t, a, "other", c)
	shown := chain(t, b)
	record, err := a.Remove(b.ID(), "b")
	must(t, err)
	news, err := other.AcceptRemovals(record)
	if err != nil || len(news) != 1 {
		t.Fatalf("%v, %v", news, err)
	}
	if news, err := other.AcceptRemovals(record); err != nil || len(news) != 0 {
		t.Errorf("the same removal is news twice: %v, %v", news, err)
	}
	for _, i := range []*Identity{a, other, open(t, other.cfg.Dir, "other", c)} {
		var refused *RemovedError
		if _, err := i.Verify(shown); !errors.As(err, &refused) {
			t.Fatalf("not refused: %v", err)
		}
		if _, err := b.AcceptRemovals([]byte(refused.CloseReason())); err != nil {
			t.Error(err)
		}
	}
	if _, err := b.Certificate(); err == nil || !strings.Contains(err.Error(), "removed") {
		t.Errorf("the removed node still shows its certificate: %v", err)
	}
	if newcomer := join(t, a, "new", c); len(newcomer.Removals()) != 1 {
		t.Error("a node that joins does not get the removals")
	}
	forged, err := found(t, "x", c).Remove(a.ID(), "a")
	must(t, err)
	if _, err := other.AcceptRemovals(forged); err == nil {
		t.Error("believed a removal that another root has signed")
	}
	if !b.Needs(token(t, a, 1)) || other.Needs(token(t, a, 1)) {
		t.Error("a removed node joins again by a token, a member does not")
	}
}

// Two authorities can remove the same node at the same time. All nodes then keep the same record. Otherwise they would
// exchange the two records for ever.
func TestNodesAgreeOnOneRecordOfARemoval(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	key, err := a.RootKey()
	must(t, err)
	must(t, b.TakeRootKey(key))
	one, err1 := a.Remove("0123456789abcdef0123456789abcdef", "x")
	two, err2 := b.Remove("0123456789abcdef0123456789abcdef", "x")
	_, err3 := a.AcceptRemovals(two)
	_, err4 := b.AcceptRemovals(one)
	must(t, errors.Join(err1, err2, err3, err4))
	if got, want := fmt.Sprintf("%s", a.Removals()), fmt.Sprintf("%s", b.Removals()); got != want {
		t.Errorf("%s\n%s", got, want)
	}
}

// Regression test: a node chooses its own name. If JSON encoding or the length limit changed the name, other nodes
// refused the signature of the node's removal.
func TestANodeCannotEscapeRemovalByItsName(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	for n, name := range []string{strings.Repeat("x", 63) + "é", "\xff", "<&\u2028\x00\x7f\"", strings.Repeat("\x01", 200), ""} {
		record, err := a.Remove(idOf([]byte{byte(n)}), name)
		must(t, err)
		if news, err := b.AcceptRemovals(record); err != nil || len(news) != 1 {
			t.Errorf("%q: %v, %v", name, news, err)
		}
	}
}

// An authority that does not answer at first, or whose answer is lost, is asked again with the same key.
func TestJoinIsTriedAgain(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	tries := 0
	dial := func(ctx context.Context, addr string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
		conn, err := dialTo(t, a)(ctx, addr, verify)
		if tries++; err != nil || tries > 2 {
			return conn, err
		}
		if tries == 1 {
			_ = conn.Close()
			return nil, errors.New("no route")
		}
		return deaf{conn}, nil
	}
	n := open(t, t.TempDir(), "n", c)
	if err := n.Join(t.Context(), token(t, a, 1), dial, nobody); err != nil || tries != 3 {
		t.Errorf("%d tries: %v", tries, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Join(ctx, token(t, a, 1), func(context.Context, string, func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
		return nil, errors.New("no route")
	}, nobody); err == nil || !strings.Contains(err.Error(), "no route") {
		t.Errorf("%v", err)
	}
}

// deaf is a connection whose answers get lost.
type deaf struct{ io.ReadWriteCloser }

func (d deaf) Read(b []byte) (int, error) {
	_, _ = d.ReadWriteCloser.Read(b)
	return 0, io.ErrUnexpectedEOF
}

func TestCertificatesAreRenewed(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	ask := func(_ context.Context, req []byte) ([]byte, error) { return a.Sign(b.ID(), req) }
	serial, gateway := chain(t, b)[0].SerialNumber, b.Gateway().Leaf
	must(t, b.Renew(t.Context(), ask))
	if b.Gateway().Leaf != gateway {
		t.Error("renewed at once")
	}
	c.now = c.now.Add(4 * 24 * time.Hour)
	must(t, b.Renew(t.Context(), ask))
	if b.Gateway().Leaf == gateway || chain(t, b)[0].SerialNumber.Cmp(serial) != 0 {
		t.Error("after 4 days: want a new gateway certificate alone")
	}
	c.now = c.now.Add(4 * 24 * time.Hour)
	must(t, b.Renew(t.Context(), ask))
	if chain(t, b)[0].SerialNumber.Cmp(serial) <= 0 {
		t.Error("after 8 days: no new node certificate")
	}
	if b.Status().Overdue {
		t.Error("overdue after a renewal")
	}
	c.now = c.now.Add(15 * 24 * time.Hour)
	if !b.Status().Overdue {
		t.Error("nothing tells that renewal has failed for a week")
	}
	must(t, a.Renew(t.Context(), nil)) // an authority needs nobody
	if s := a.Status(); s.Overdue || !s.Authority || s.Expires.Before(c.now.Add(89*24*time.Hour)) {
		t.Errorf("%+v", s)
	}
	if _, err := a.Sign("somebody else", mustRequest(t, b)); err == nil {
		t.Error("renewed the certificate of another node")
	}
}

func mustRequest(t *testing.T, i *Identity) []byte {
	t.Helper()
	req, _, err := i.newRequest(i.load().Key, true, false)
	must(t, err)
	body, err := json.Marshal(req)
	must(t, err)
	return body
}

// A removed node keeps its gateway certificate for seven days at most, and its node certificate is no use at the gateway.
func TestCertificatesServeOnePurposeAlone(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)
	roots := x509.NewCertPool()
	roots.AddCert(a.load().Root.Certificate)
	gateway := b.Gateway().Leaf
	for _, host := range []string{"b.example", "10.0.0.1"} {
		if _, err := gateway.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
	if left := gateway.NotAfter.Sub(c.now); left > 7*24*time.Hour {
		t.Errorf("the gateway certificate is valid for %v", left)
	}
	if _, err := chain(t, b)[0].Verify(x509.VerifyOptions{Roots: roots}); err == nil {
		t.Error("a node certificate passes for the gateway's")
	}
	if _, err := a.Verify([]*x509.Certificate{gateway}); err == nil {
		t.Error("a gateway certificate passes for a node's")
	}
	if string(a.Gateway().Leaf.RawSubjectPublicKeyInfo) == string(gateway.RawSubjectPublicKeyInfo) {
		t.Error("two nodes share a gateway key")
	}
}

func TestAResetInvalidatesAllOthers(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b, old, id := join(t, a, "b", c), idOf(a.load().Root.RawSubjectPublicKeyInfo), a.ID()
	made := token(t, a, 1)
	must(t, a.NewRoot())
	if _, err := a.Verify(chain(t, b)); err == nil {
		t.Error("a node of before the reset is believed")
	}
	if a.ID() != id || !strings.Contains(a.load().Root.Subject.String(), "replaces "+old) {
		t.Errorf("%s, root %v", a.ID(), a.load().Root.Subject)
	}
	if err := b.Join(t.Context(), made, dialTo(t, a), nobody); err == nil {
		t.Error("a token of before the reset lets in")
	}
	fresh := token(t, a, 1)
	if !b.Needs(fresh) {
		t.Error("b does not join again")
	}
	err := b.Join(t.Context(), fresh, dialTo(t, a), nobody)
	must(t, err)
	if b.Needs(fresh) {
		t.Error("a token that is left on the command line is used again")
	}
}

func TestStateStaysSmallAfterTenThousandJoinsAndRemovals(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	c := &clock{time.Now()}
	a := found(t, "a", c)
	const nodes = 10_000
	var many []Removal
	for n := range nodes {
		if n%5000 == 0 { // some go the whole way; the others are stored in bulk, since each change waits for the disk
			_, err := a.Remove(join(t, a, fmt.Sprint("node", n), c).ID(), "node")
			must(t, err)
			continue
		}
		r := Removal{Node: idOf([]byte{byte(n), byte(n >> 8)}), Name: "node", By: "a", At: c.now.Unix()}
		r.Signature, _ = ecdsa.SignASN1(rand.Reader, a.load().RootKey.PrivateKey, r.digest())
		many = append(many, r)
	}
	bulk, err := json.Marshal(many)
	must(t, err)
	_, err = a.AcceptRemovals(bulk)
	must(t, err)
	size := func(name string) int64 {
		info, err := os.Stat(filepath.Join(a.cfg.Dir, name))
		must(t, err)
		return info.Size()
	}
	largest := 0
	for _, batch := range a.Removals() {
		largest = max(largest, len(batch))
	}
	t.Logf("%d removals: %s has %d bytes, %s %d; the largest batch %d", nodes, stateFile, size(stateFile), removalsFile, size(removalsFile), largest)
	if size(stateFile) > 64<<10 || size(removalsFile) > 4<<20 || largest > 32<<10 {
		t.Error("the state is not small")
	}
	c.now = c.now.Add(181 * 24 * time.Hour)
	must(t, a.Expire())
	if size(removalsFile) > 4 || len(a.Removals()) != 0 {
		t.Errorf("after 181 days %d bytes are left", size(removalsFile))
	}
}

func FuzzAcceptRemovals(f *testing.F) {
	c := &clock{time.Now()}
	a := found(f, "a", c)
	record, err := a.Remove("0123456789abcdef0123456789abcdef", "x")
	must(f, err)
	b := found(f, "b", c)
	for _, seed := range []string{string(record), "[]", "{}", "", "[{}]"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if news, _ := b.AcceptRemovals(data); len(news) > 0 {
			t.Errorf("believed %s", data)
		}
	})
}
