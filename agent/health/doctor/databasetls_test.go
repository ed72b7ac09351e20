// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/proxy"
)

func TestDoctorShowsWhetherADatabaseIsEncrypted(t *testing.T) {
	for want, trial := range map[string]proxy.TLSTrial{
		"TLS, but":           {},
		"unencrypted: none":  {Refusal: errors.New("none")},
		"partly unencrypted": {Fallbacks: 2},
	} {
		d := New(Config{Relay: tlsRelay{trial: &trial}})
		checks := d.checkTLS(t.Context(), &config.Service{Name: "db"})
		if len(checks) != 1 || !checks[0].OK || !strings.HasPrefix(checks[0].Detail, want) {
			t.Errorf("got %+v, want %q", checks, want)
		}
	}
}

type tlsRelay struct {
	Relay
	trial *proxy.TLSTrial
}

func (r tlsRelay) TryTLS(context.Context, string) (*proxy.TLSTrial, error) { return r.trial, nil }
