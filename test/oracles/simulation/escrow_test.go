// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"
)

const tokensUseful = 2 * time.Minute

// tokenKeys implements cluster.TokenKeys.
type tokenKeys struct {
	mu       sync.Mutex
	key      string // empty: the host has no tokens
	returned []string
	dropped  bool
}

func (k *tokenKeys) Key() ([]byte, time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.key == "" {
		return nil, 0
	}
	return []byte(k.key), tokensUseful
}

func (k *tokenKeys) Unlock(key []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.returned = append(k.returned, string(key))
	return nil
}

func (k *tokenKeys) DropLocked() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropped = true
}

const tokenKey = "the key from before the reboot"

// stopGateway stops the last host, which has tokens.
func (f *fleet) stopGateway() *host {
	gateway := f.hosts[len(f.hosts)-1]
	gateway.tokens.key = tokenKey
	f.stop(gateway)
	gateway.tokens.key = ""
	return gateway
}

// wantKeys waits until a host expects no more keys, and checks those that it has got.
func (f *fleet) wantKeys(h *host, want ...string) {
	f.t.Helper()
	f.wait(h.name+" expects no more keys", func() bool { return !h.AwaitsKey() })

	h.tokens.mu.Lock()
	defer h.tokens.mu.Unlock()
	if !slices.Equal(h.tokens.returned, want) || !h.tokens.dropped {
		f.t.Errorf("returned keys: %q, want %q; other tokens dropped: %v", h.tokens.returned, want, h.tokens.dropped)
	}
}

// wantNoDeposits ends the work of the running hosts.
func (f *fleet) wantNoDeposits() {
	f.t.Helper()
	time.Sleep(10 * time.Second)
	for _, h := range f.hosts {
		if h.Node != nil && len(h.Withdraw().Deposits) > 0 {
			f.t.Errorf("%s still holds a secret", h.name)
		}
	}
}

func TestTokenKeyOutlivesAReboot(t *testing.T) {
	for name, meanwhile := range map[string]func(f *fleet, gateway *host){
		"a holder crashes": func(f *fleet, _ *host) {
			f.hosts[0].crash()
			f.start(f.hosts[0])
		},
		"the holders reboot in turn": func(f *fleet, _ *host) {
			for _, h := range f.hosts[:2] {
				f.stop(h)
				f.start(h)
				f.settle()
			}
		},
		"the holders are upgraded": func(f *fleet, _ *host) {
			f.upgrade(f.hosts[0])
			f.upgrade(f.hosts[1])
		},
		"a boot without network": func(f *fleet, gateway *host) {
			f.split(gateway)
			f.start(gateway)
			time.Sleep(20 * time.Second)
			f.stop(gateway)
			f.split()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, func(f *fleet) {
				gateway := f.stopGateway()
				meanwhile(f, gateway)
				f.start(gateway)
				f.wantKeys(gateway, tokenKey)
				f.wantNoDeposits()
			})
		})
	}
}

func TestTokenKeyExpires(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		gateway := f.stopGateway()
		time.Sleep(tokensUseful)
		f.start(gateway)
		f.wantKeys(gateway)
	})
}

func TestRemovalDropsTheSecret(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		f.remove(f.stopGateway())
		f.wantNoDeposits()
	})
}

func TestDiskOfAnEarlierStopGetsNoKey(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		gateway := f.stopGateway()
		path := filepath.Join(gateway.dir, "escrow.json")
		backup, err := os.ReadFile(path)
		f.must(err)
		if bytes.Contains(backup, base64.StdEncoding.AppendEncode(nil, []byte(tokenKey))) {
			f.t.Error("the disk has the key")
		}
		f.start(gateway)
		f.settle()
		f.wantKeys(gateway, tokenKey)

		f.stopGateway()
		f.must(os.WriteFile(path, backup, 0o600))
		gateway.tokens = tokenKeys{}
		f.start(gateway)
		f.wantKeys(gateway)
	})
}
