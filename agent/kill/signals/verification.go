// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"sync"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

const stateBytes = 16 // length of each half of a state

// verifications makes the states of verification requests, and recognises them in verification events (SSF 1.0,
// section 8.1.4). States are signed with a key that all nodes derive from their configuration, so the event may
// arrive at another node. It is safe for concurrent use.
type verifications struct {
	key []byte

	mu      sync.Mutex // guards waiting
	waiting map[string]*awaited
}

// awaited is a verification event for which a request is waiting.
type awaited struct {
	stream  string
	arrived chan struct{}
}

func newVerifications(t *Transmitter) *verifications {
	var secret []byte
	for _, token := range append([]string{"curfew stream verification", t.Issuer, t.Audience}, t.Tokens...) {
		secret = append(secret, token+"\x00"...)
	}

	// Unlike the key of an HMAC, a salt may be short or empty also in FIPS mode. Only a short secret would fail.
	key, _ := hkdf.Extract(sha256.New, secret, []byte(t.Access.Token+t.Access.ClientSecret))
	return &verifications{key: key, waiting: map[string]*awaited{}}
}

// begin makes a state for the verification of a stream. Arrived is closed when the event reaches this node. The
// caller must call done when it stops waiting.
func (v *verifications) begin(stream string) (state string, arrived <-chan struct{}, done func()) {
	nonce := make([]byte, stateBytes)
	_, _ = rand.Read(nonce) // never fails: crypto/rand aborts the program instead
	state = base64.RawURLEncoding.EncodeToString(append(nonce, v.sign(nonce)...))
	w := &awaited{stream: stream, arrived: make(chan struct{})}
	v.mu.Lock()
	v.waiting[state] = w
	v.mu.Unlock()
	return state, w.arrived, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.waiting, state)
	}
}

func (v *verifications) sign(nonce []byte) []byte {
	mac := hmac.New(sha256.New, v.key)
	mac.Write(nonce) // never fails
	return mac.Sum(nil)[:stateBytes]
}

// arrive checks a verification event. The transmitter may send one without a request, and then without a state. The error is a
// *refusal.
func (v *verifications) arrive(subject json.RawMessage, payload jose.Claims) error {
	stream, err := streamOf(subject)
	if err != nil {
		return &refusal{codeRequest, err}
	}
	state, err := payload.Text("state")
	if err != nil {
		return &refusal{codeState, err}
	}
	if state == "" {
		return nil
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(state)
	if err != nil || len(b) != 2*stateBytes || !hmac.Equal(b[stateBytes:], v.sign(b[:stateBytes])) {
		return refuse(codeState, "no verification was requested with this state")
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	w := v.waiting[state]
	if w == nil { // another node sent the request, or the wait is over
		return nil
	}
	if stream != "" && stream != w.stream {
		return refuse(codeRequest, "the event and the request are for different streams")
	}
	delete(v.waiting, state)
	close(w.arrived)
	return nil
}

// streamOf returns the stream of an event, or "" if the event has no subject, as before SSF 1.0.
func streamOf(subject json.RawMessage) (string, error) {
	if subject == nil {
		return "", nil
	}
	c, err := jose.ParseClaims(subject)
	if err != nil {
		return "", err
	}
	if format, err := formatOf(c); err != nil || format != "opaque" {
		return "", errors.New("the subject of a stream event must be opaque")
	}
	return identifier(c, "id", maxIdentifier)
}
