// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// largestSession returns the record of a session that CheckSize just accepts.
func largestSession(t *testing.T) session.Record {
	s := session.Session{Key: session.Key{1}, Identity: session.Identity{Issuer: "i", Subject: "s"}}
	for _, size := range []int{2000, 100, 1} {
		for CheckSize(&s) == nil && len(s.Identity.Groups) <= maxGroups {
			s.Identity.Groups = append(s.Identity.Groups, strings.Repeat("g", size))
		}
		s.Identity.Groups = s.Identity.Groups[:len(s.Identity.Groups)-1]
	}
	if size := len(strings.Join(s.Identity.Groups, "")); size < 59<<10 {
		t.Errorf("only %d bytes of groups fit", size)
	}

	return session.Record{ID: session.ID{2}, Key: s.Key, Identity: s.Identity, Created: time.Now(),
		Born: maxInstant, Validated: maxInstant, Deadline: maxInstant, Active: maxInstant,
		Generation: math.MaxUint32}
}

func TestAcceptedSessionAlwaysReachesOtherNodes(t *testing.T) {
	r := largestSession(t)
	for i := range 300 {
		r.Applications = append(r.Applications, fmt.Sprintf("application-%050d", i))
	}

	it, err := encodeCreate(&r)
	got, _ := it.record()
	if err != nil || len(got.Identity.Groups) != len(r.Identity.Groups) {
		t.Errorf("with many applications: %d groups, %v", len(got.Identity.Groups), err)
	}

	r.Revoked = &session.End{Reason: session.ReasonKilled, Message: strings.Repeat("m", maxText)}
	it, err = encodeCreate(&r)
	got, _ = it.record()
	if err != nil || it.kind != wire.Item_REVOKE || got.Revoked == nil {
		t.Errorf("with a long reason for its end: %v, %v", it.kind, err)
	}
}

func TestTrustInAnAddressReachesOtherNodes(t *testing.T) {
	for _, user := range []session.Identity{{EmailDoubted: true}, {EmailVouched: true}} {
		it, err := encodeCreate(&session.Record{ID: session.ID{1}, Key: session.Key{1}, Identity: user})
		got, _ := it.record()
		if err != nil || got.Identity.EmailDoubted != user.EmailDoubted || got.Identity.EmailVouched != user.EmailVouched {
			t.Errorf("%+v arrives as %+v, %v", user, got.Identity, err)
		}
	}
}
