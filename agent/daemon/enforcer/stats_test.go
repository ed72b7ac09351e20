// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/bpf"
)

func TestLostResetsAreLoggedOnce(t *testing.T) {
	var log strings.Builder
	s := &Supervisor{log: slog.New(slog.NewTextHandler(&log, nil))}
	for _, dropped := range []uint64{0, 2, 2} {
		s.warnOfLostResets(bpf.GateStats{Unparsed: dropped})
	}
	if strings.Count(log.String(), "IPsec") != 1 {
		t.Errorf("log: %s", &log)
	}
}
