// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signer

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// reuse is how long a certificate serves equal requests. So a pool of connections does not fill the audit trail.
	reuse = 30 * time.Second
	// patience is how long a request waits for the server, which has no socket for a moment in an upgrade.
	patience   = 5 * time.Second
	retryPause = 20 * time.Millisecond
	// loginsAtOnce keeps the server's queue short, so that the certificate for a cancel does not wait behind a flood.
	loginsAtOnce = 8
)

// Client asks for certificates, and reuses them. It is safe for concurrent use.
type Client struct {
	path   string
	clock  session.Clock
	key    func() (*ecdsa.PrivateKey, error) // of this process
	logins chan struct{}

	mu     sync.Mutex
	recent *generation
}

// generation has the certificates since one moment. The server's rate limits their number.
type generation struct {
	began        session.Instant
	flight       singleflight.Group
	certificates sync.Map // by the hash of the request
}

// NewClient returns a Client.
func NewClient(runDir string, clock session.Clock) *Client {
	return &Client{path: SocketPath(runDir), clock: clock, logins: make(chan struct{}, loginsAtOnce),
		key: sync.OnceValues(func() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) })}
}

// Forget makes the next requests reach the server. Call it when an authority may have changed.
func (c *Client) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent = nil
}

func (c *Client) current() *generation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.clock.Boot(); c.recent == nil || now.Sub(c.recent.began) >= reuse {
		c.recent = &generation{began: now}
	}
	return c.recent
}

// Certificate implements proxy.Signer.
func (c *Client) Certificate(ctx context.Context, service, account string, user *session.Session) (*tls.Certificate, error) {
	key, err := c.key()
	if err != nil {
		return nil, err
	}
	r := Request{Service: service, Accounts: []string{account}, Key: &key.PublicKey, Cancel: user == nil}
	if r.Cancel {
		r.Name = "cancel"
	} else {
		r.User = UserOf(user)
	}
	der, err := c.Sign(ctx, r)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// Sign returns a certificate in DER, or for SSH in its wire format. The caller must not change it.
func (c *Client) Sign(ctx context.Context, r Request) ([]byte, error) {
	message, err := r.encode()
	if err != nil {
		return nil, err
	}
	g, hash := c.current(), sha256.Sum256(message)
	if certificate, ok := g.certificates.Load(hash); ok {
		return certificate.([]byte), nil
	}
	answer := g.flight.DoChan(string(hash[:]), func() (any, error) {
		if certificate, ok := g.certificates.Load(hash); ok { // another flight has just ended
			return certificate, nil
		}
		certificate, err := c.ask(message, r.Cancel)
		if err == nil {
			g.certificates.Store(hash, certificate)
		}
		return certificate, err
	})
	select {
	case a := <-answer:
		err = a.Err
		if err == nil {
			return a.Val.([]byte), nil
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return nil, fmt.Errorf("no certificate from the privileged process: %w", err)
}

// ask sends a request until the server answers, or patience is over.
func (c *Client) ask(message []byte, urgent bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if !urgent {
		select {
		case c.logins <- struct{}{}:
			defer func() { <-c.logins }()
		case <-ctx.Done():
			return nil, errors.New("too many requests are waiting")
		}
	}
	for {
		answer, err := c.exchange(ctx, message)
		switch {
		case err == nil && answer[0] == answerSigned:
			return answer[1:], nil
		case err == nil:
			return nil, errors.New(string(answer[1:]))
		}
		if !wait.For(ctx, retryPause) {
			return nil, err
		}
	}
}

// exchange returns an answer of at least one byte.
func (c *Client) exchange(ctx context.Context, message []byte) ([]byte, error) {
	conn, err := net.Dial("unixpacket", c.path) // does not wait
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	until, _ := ctx.Deadline()
	_ = conn.SetDeadline(until) // fails on a closed connection only
	if _, err := conn.Write(message); err != nil {
		return nil, err
	}
	answer := make([]byte, maxMessage)
	n, err := conn.Read(answer)
	return append([]byte(nil), answer[:n]...), err // a copy, because it is kept
}
