// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestViewsShowTheActivityThatCounts(t *testing.T) {
	t.Parallel()
	feed := listen(t)
	peers.Serve(t, feed, func(c net.Conn) {
		defer c.Close()
		for err := error(nil); err == nil; time.Sleep(100 * time.Millisecond) {
			_, err = io.WriteString(c, "tick")
		}
	})
	site := newSite(t, service("echo", peers.StartEcho(t))+service("feed", feed.Addr().String())+
		service("pool", peers.StartEcho(t), "ignore_activity: true"),
		harness.OwnCluster(t)+"\nsessions: {idle_timeout: 1h}")
	token := strings.TrimSpace(site.MustCurfew(t, "cluster", "token").Stdout)
	other := harness.Start(t, harness.Config{Gateway: harness.SiteAddress(t), Args: []string{"--join", token},
		Services: service("spare", peers.StartEcho(t)), Extra: harness.OwnCluster(t)})

	l := newLaptop(t, site, nil)
	ports := l.up()
	echo := l.open(ports["echo"])
	pool := l.open(ports["pool"])
	l.open(ports["feed"])
	newLaptop(t, site, nil) // its session stays unused

	// endingLast returns the last session in the order of their ends.
	endingLast := func(node *harness.Agent) (s api.ClusterSession) {
		res, err := node.Control.ClusterSessions(t.Context(), "", false, control.Filter{Sort: control.SortByLeft})
		kit.Check(t, err)
		if len(res.Sessions) == 2 {
			s = res.Sessions[1]
		}
		return s
	}
	kit.Eventually(t, "two idle seconds, although data flows", func() bool {
		probe.MustWork(t, pool)
		left := endingLast(other).IdleLeft.Duration()
		return left > 0 && left < time.Hour-2*time.Second
	})

	for name, want := range map[string]int{"feed": 2, "pool": 1} { // OPENED always has the word
		if r := other.MustCurfew(t, "connections", "--service", name); strings.Count(r.Stdout, " ago") != want ||
			strings.Contains(r.Stdout, " now ") {
			t.Errorf("%s seems to hold the session open:\n%s", name, r.Stdout)
		}
	}

	beforeUse := time.Now().Add(-100 * time.Millisecond) // the relay's clock is coarse
	probe.MustWork(t, echo)
	check := func(view string, left api.Seconds) {
		if left.Duration() < time.Hour-time.Since(beforeUse) {
			t.Errorf("%s misses the last use: %v left", view, left.Duration())
		}
	}

	for _, node := range []*harness.Agent{site, other} {
		last := endingLast(node)
		check(node.Name, last.IdleLeft)
		if last.ID != l.session.ID {
			t.Errorf("at %s, the used session ends first", node.Name)
		}
	}

	var status struct{ Session api.Session }
	l.decode(&status, "status")
	check("curfew status", status.Session.Left)

	first, _, err := site.Control.FindSessions(t.Context(), control.Filter{Sort: control.SortByLeft, Limit: 1})
	if err != nil || len(first) != 1 || first[0].ID == l.session.ID {
		t.Errorf("the next session to end is %+v, %v", first, err)
	}
}
