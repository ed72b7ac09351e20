// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestWhichReportsOfInputCount(t *testing.T) {
	t.Parallel()
	echo := peers.StartEcho(t)
	denied := fmt.Sprintf("  - {name: denied, upstream: %q, allow: 'false'}\n", echo)
	site := newSite(t, service("echo", echo)+service("ignored", echo, "ignore_activity: true")+denied,
		"sessions: {forbid_keep_active: true}")
	l := newLaptop(t, site, nil)

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: l.tlsConfig(harness.SiteIP(t))}}
	defer client.CloseIdleConnections()
	idleLeft := func() api.Seconds {
		shown := kit.Must(site.Control.Session(t.Context(), l.session.ID.String()))(t)
		return shown.IdleLeft
	}

	time.Sleep(time.Second) // so that a report puts off the end by more than a request takes
	for _, c := range []struct {
		service string
		age     float64
		status  int
		counts  bool
	}{
		{"echo", -3600, http.StatusBadRequest, false},
		{"echo", 3600, http.StatusOK, false},
		{"unknown", 0, http.StatusForbidden, false},
		{"denied", 0, http.StatusForbidden, false},
		{"ignored", 0, http.StatusOK, false},
		{"echo", 0, http.StatusOK, true},
	} {
		before := idleLeft()
		report := fmt.Sprintf(`{"service": %q, "age_seconds": %v}`, c.service, c.age)
		answer, err := client.Post("https://"+site.Gateway+api.PathInput, "application/json", strings.NewReader(report))
		kit.Check(t, err)
		kit.Check(t, answer.Body.Close())

		if after := idleLeft(); answer.StatusCode != c.status || (after > before) != c.counts {
			t.Errorf("%s: %s; the time left goes from %v to %v", report, answer.Status, before, after)
		}
	}

	if trail := site.MustCurfew(t, "audit").Stdout; strings.Contains(trail, "keep-active") {
		t.Errorf("a report is recorded:\n%s", trail)
	}
}

func TestWhichMarkedTunnelsAreWatched(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t)), "sessions: {idle_counts: client}")
	person := newLaptop(t, site, nil).Credentials(t)
	_, machine := site.CreateSession(t, "backup", time.Hour)

	open := func(with harness.Credentials) {
		site.Connect(t, with, "echo", "curfew", tunnelhello.Watched(0))
	}
	expectWatched := func(want int, when string) {
		list := kit.Must(site.Control.Connections(t.Context(), control.ConnectionFilter{}))(t)

		watched := 0
		for _, c := range list {
			if c.KnownActivity().Watched {
				watched++
			}
		}
		if watched != want {
			t.Fatalf("%s, %d tunnels are watched", when, watched)
		}
	}

	open(person)
	site.Reconfigure(t, "idle_counts: client", "idle_counts: person")
	expectWatched(0, "after the reload")

	open(machine)
	expectWatched(0, "with a machine's tunnel")

	open(person)
	site.Reconfigure(t, "idle_counts: person", "idle_counts: client")
	expectWatched(1, "after a new tunnel and the way back")
}
