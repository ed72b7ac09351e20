// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	tokenPrefix = "curfew-join-1."
	joinPause   = 500 * time.Millisecond
	maxTokens   = 1000     // valid at a time
	maxHello    = 64 << 10 // bytes of a request to join
	maxWelcome  = 16 << 20 // bytes of the answer, which has all removals
)

// ErrToken means that a token is unknown here, used up or expired.
var ErrToken = errors.New(phrase.BadToken)

// ErrNameTaken means that another member runs under the name of the node that joins.
var ErrNameTaken = errors.New(phrase.NameTaken)

// Token is a secret with which nodes can join the cluster.
type Token struct {
	Addrs  []string `json:"a"` // host:port of the authority that made it
	Root   string   `json:"r"` // hash of the root certificate
	ID     string   `json:"i"`
	Secret []byte   `json:"s"`
}

// Text returns the token as text for people.
func (t Token) Text() string {
	body, _ := json.Marshal(t) // strings: never fails
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(body)
}

// anyToken finds the version of a token.
var anyToken = lazy.Regexp(`^curfew-join-([1-9][0-9]{0,8})\.`)

// ParseToken decodes the result of Text.
func ParseToken(text string) (t Token, err error) {
	encoded, ok := strings.CutPrefix(strings.Join(strings.Fields(text), ""), tokenPrefix) // a mail program can wrap it
	if m := anyToken().FindStringSubmatch(encoded); !ok && m != nil {
		return Token{}, fmt.Errorf("the token is from a newer Curfew (token version %s): upgrade this node", m[1])
	}
	if strings.HasPrefix(encoded, "curfew-connector-") {
		return Token{}, errors.New("this token is for a connector, not a node")
	}
	body, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || json.Unmarshal(body, &t) != nil || len(t.Addrs) == 0 || t.Root == "" || t.ID == "" || len(t.Secret) == 0 {
		return Token{}, errors.New("the token is invalid or incomplete")
	}
	return t, nil
}

// grant is a token in the state of an authority.
type grant struct {
	ID       string    `json:"id"`
	Hash     []byte    `json:"hash"` // of the secret
	Expires  time.Time `json:"expires"`
	Uses     int       `json:"uses"`
	Admitted []string  `json:"admitted,omitempty"` // IDs of nodes, which may repeat their request if the answer was lost
}

// NewToken creates a token. The given number of nodes can join at this node with it. Only an authority can do this.
func (i *Identity) NewToken(addrs []string, life time.Duration, uses int) (Token, error) {
	if i.load().RootKey.PrivateKey == nil {
		return Token{}, ErrNotAuthority
	}
	random := make([]byte, 24)
	_, _ = rand.Read(random) // never fails
	t := Token{Addrs: addrs, Root: i.Cluster(), ID: hex.EncodeToString(random[:8]), Secret: random[8:]}
	hash := sha256.Sum256(t.Secret)
	now := i.cfg.Now()
	return t, i.change(func(s *state) (*removals, error) {
		s.Tokens = slices.DeleteFunc(slices.Clone(s.Tokens), func(g grant) bool { return now.After(g.Expires) })
		if len(s.Tokens) >= maxTokens {
			return nil, errors.New("there are too many valid tokens; wait until some expire")
		}
		s.Tokens = append(s.Tokens, grant{ID: t.ID, Hash: hash[:], Expires: now.Add(life), Uses: uses})
		return nil, nil
	})
}

// redeem uses a token once for a node.
func (s *state) redeem(id string, secret []byte, node string, now time.Time) error {
	hash := sha256.Sum256(secret)
	at := slices.IndexFunc(s.Tokens, func(g grant) bool { return g.ID == id })
	if at < 0 || subtle.ConstantTimeCompare(s.Tokens[at].Hash, hash[:]) != 1 || now.After(s.Tokens[at].Expires) {
		return ErrToken
	}
	g := s.Tokens[at]
	if slices.Contains(g.Admitted, node) {
		return nil
	}
	if len(g.Admitted) >= g.Uses {
		return ErrToken
	}
	s.Tokens = slices.Clone(s.Tokens)
	s.Tokens[at].Admitted = append(slices.Clone(g.Admitted), node)
	return nil
}

// hello is the request of a node to join.
type hello struct {
	Token   string  `json:"token"`
	Secret  []byte  `json:"secret"`
	Request request `json:"request"`
}

// welcome is the answer to a hello.
type welcome struct {
	Error    string    `json:"error,omitempty"`
	Answer   answer    `json:"answer"`
	Removals []Removal `json:"removals,omitempty"`
}

// Admit answers the request of a node to join, and returns the name and the ID of the node. It calls check for a node
// with a valid token. After an error of check, the token stays unused.
func (i *Identity) Admit(conn io.ReadWriter, check func(name string) error) (name, id string, err error) {
	var h hello
	if err := json.NewDecoder(io.LimitReader(conn, maxHello)).Decode(&h); err != nil {
		return "", "", fmt.Errorf("read join request: %w", err)
	}
	var w welcome
	if name, id, err = i.admit(h, &w, check); err != nil {
		w = welcome{Error: err.Error()}
	}
	if sendErr := json.NewEncoder(conn).Encode(w); err == nil && sendErr != nil {
		err = fmt.Errorf("respond to join request: %w", sendErr)
	}
	return name, id, err
}

func (i *Identity) admit(h hello, w *welcome, check func(name string) error) (name, id string, err error) {
	csr, err := parseRequest(h.Request.Node)
	if err != nil {
		return "", "", err
	}
	name, id = csr.Subject.CommonName, idOf(csr.RawSubjectPublicKeyInfo)
	trial := *i.load() // a stranger must neither learn names nor make this node ask others
	if err := trial.redeem(h.Token, h.Secret, id, i.cfg.Now()); err != nil {
		return name, id, err
	}
	if err := check(name); err != nil {
		return name, id, err
	}
	err = i.change(func(s *state) (*removals, error) { return nil, s.redeem(h.Token, h.Secret, id, i.cfg.Now()) })
	if err != nil {
		return name, id, err
	}
	w.Removals = i.RemovedSince(time.Time{}, maxRemovals)
	w.Answer, _, err = i.load().sign(h.Request, i.cfg.Now())
	return name, id, err
}

// Dial connects to an authority for Join. verify gets the certificates that it shows and must accept them.
type Dial func(ctx context.Context, addr string, verify func(chain []*x509.Certificate) error) (io.ReadWriteCloser, error)

// Needs reports whether this node should join with a token: if it belongs to another cluster or none, was removed, or has an
// expired certificate. It returns false for a token that was used before, so the token may stay on the command line.
func (i *Identity) Needs(t Token) bool {
	s := i.load()
	_, removed := i.Removal(s.id())
	return s.Own.Certificate == nil || s.Token != t.ID && (removed || s.cluster() != t.Root || i.cfg.Now().After(s.Own.NotAfter))
}

// Join makes this node a member, with a new key and so a new ID. It tries the addresses of the token until one answers or ctx is
// done. Before this node changes, remember gets the ID and the address of the authority, and can still refuse.
func (i *Identity) Join(ctx context.Context, t Token, dial Dial, remember func(authority, addr string) error) error {
	next, err := newState()
	if err != nil {
		return err
	}
	if err := next.succeed(i.load()); err != nil {
		return err
	}
	return i.join(ctx, t, next, dial, remember)
}

func (i *Identity) join(ctx context.Context, t Token, next *state, dial Dial,
	remember func(authority, addr string) error) error {
	for {
		for _, addr := range t.Addrs {
			answered, err := i.joinAt(ctx, t, addr, next, dial, remember)
			if err != nil {
				err = fmt.Errorf("%s: %w", addr, err)
			}
			if answered || ctx.Err() != nil {
				return err
			}
		}
		wait.For(ctx, joinPause)
	}
}

// JoinAsCopy is Join for a node whose files are a copy of another node's. The earlier IDs belong to that one: see Was.
func (i *Identity) JoinAsCopy(ctx context.Context, t Token, dial Dial, remember func(authority, addr string) error) error {
	next, err := newState()
	if err != nil {
		return err
	}
	return i.join(ctx, t, next, dial, remember)
}

// joinAt tries to join at one address. If answered is false, the caller can try again.
func (i *Identity) joinAt(ctx context.Context, t Token, addr string, next *state, dial Dial, remember func(authority, addr string) error) (answered bool, err error) {
	var authority string
	var root *x509.Certificate
	conn, err := dial(ctx, addr, func(chain []*x509.Certificate) (err error) {
		authority, root, err = verifyAuthority(chain, t.Root, i.cfg.Now())
		answered = err != nil
		return err
	})
	if err != nil {
		return answered, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	req, gatewayKey, err := i.newRequest(next.Key, true, true)
	if err != nil {
		return true, err
	}
	var w welcome
	err = json.NewEncoder(conn).Encode(hello{Token: t.ID, Secret: t.Secret, Request: req})
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxWelcome)).Decode(&w)
	}
	switch {
	case err != nil:
		return false, fmt.Errorf("join request: %w", err)
	case w.Error == ErrToken.Error():
		return true, ErrToken
	case w.Error == ErrNameTaken.Error():
		return true, ErrNameTaken
	case w.Error != "" || w.Answer.Node.Certificate == nil:
		return true, fmt.Errorf("join request: %s", cmp.Or(w.Error, "the response contains no certificate"))
	}
	if err := remember(authority, addr); err != nil {
		return true, err
	}
	return true, i.change(func(s *state) (*removals, error) {
		*s = *next
		s.Root = certificate{root}
		s.Token = t.ID
		known := newRemovals(w.Removals, s.Root, i.cfg.Now())
		return &known, s.install(w.Answer, gatewayKey)
	})
}
