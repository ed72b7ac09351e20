// SPDX-License-Identifier: Apache-2.0

package notices

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestEachNodeKnowsWhyAConnectionHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var here, there Board
		var cluster fanouttest.Cluster
		f := cluster.Add("here", "here")
		there.AnswerMembers(cluster.Add("there", "there"))

		c := &session.Connection{Service: "wiki"}
		here.NoteCut(f, &session.Connection{Service: "idle"}, session.Refuse(session.ReasonServiceIdle, nil))
		here.NoteCut(f, c, session.Refuse(session.ReasonConnectionKilled, errors.New("too much load")))
		time.Sleep(time.Minute)

		for _, b := range []*Board{&here, &there} {
			got := b.Latest(c.Session(), "wiki", nil, time.Now())
			if got == nil || got.Text != "an administrator closed this connection: too much load" ||
				got.Age.Duration() != time.Minute {
				t.Errorf("got %+v", got)
			}
			if b.Latest(session.ID{1}, "wiki", nil, time.Now()) != nil || b.Latest(c.Session(), "idle", nil, time.Now()) != nil {
				t.Error("another session or service has a notice")
			}
		}

		time.Sleep(lifetime)
		if got := here.Latest(c.Session(), "wiki", nil, time.Now()); got != nil {
			t.Errorf("after its lifetime: %+v", got)
		}
	})
}

func TestGrantThatWasGivenAgainHasNoNotice(t *testing.T) {
	var b Board
	now := time.Now()
	grants := []session.TimedGrant{{Name: "prod", Until: now.Add(time.Hour), Revoked: &session.End{At: now, Message: "done"}}}
	if got := b.Latest(session.ID{}, "wiki", grants, now); got == nil || got.Text != "your grant prod was revoked: done" {
		t.Errorf("got %+v", got)
	}

	grants = append(grants, session.TimedGrant{Name: "prod", Until: now.Add(time.Hour)})
	if got := b.Latest(session.ID{}, "wiki", grants, now); got != nil {
		t.Errorf("with a new grant: %+v", got)
	}
}
