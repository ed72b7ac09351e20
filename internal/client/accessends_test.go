// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestTwoWarningsBeforeEachEndOfAccess(t *testing.T) {
	var now time.Duration
	var got []string
	var w accessWatcher
	warn := func(message string) {
		what, _, _ := strings.Cut(message, ", which will close its")
		got = append(got, fmt.Sprint(now, " ", what))
	}

	for now = time.Second; now < time.Hour; {
		var ends []api.AccessEnd
		add := func(service, account string, at time.Duration) {
			if now < at {
				ends = append(ends, api.AccessEnd{Service: service, Account: account, At: time.Unix(0, int64(at)),
					Left: api.Seconds(at - now)})
			}
		}

		unreachable := now == 23*time.Minute
		if !unreachable {
			add("wiki", "", 30*time.Minute)
			add("wiki", "", 30*time.Minute)
			if extended := now > 25*time.Minute; extended {
				add("db", "owner", 50*time.Minute)
			} else {
				add("db", "owner", 30*time.Minute)
			}
		}
		now += w.check(ends, !unreachable, warn)
	}

	want := []string{
		"20m0s your access to db as owner, wiki expires in 10 min",
		"29m0s your access to wiki expires in 1 min",
		"40m0s your access to db as owner expires in 10 min",
		"49m0s your access to db as owner expires in 1 min",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the warnings:\n%s", strings.Join(got, "\n"))
	}
}

func TestAnUnlistedServiceKeepsItsName(t *testing.T) {
	v := &clusterView{Meanings: map[string]meaning{meaningKey(Address{}, "db"): meansOwn}}
	for _, name := range []string{"db", "ssh.web17"} {
		if got := v.nameForNodes(name, Address{}); got != name {
			t.Errorf("the client asks about %q in place of %s", got, name)
		}
	}
}
