// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"context"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Trial returns the same engines for questions on which no real connection depends. They keep no answers, count
// nothing, and have their own health and their own room for requests. Their requests end when ctx is done.
//
// Clock gives the time in their questions. Heard gets each result of Decide, and may be nil.
func (es *Engines) Trial(ctx context.Context, clock session.Clock, heard func(Question, Result)) *Engines {
	trial := &Engines{Labels: es.Labels, node: es.node, clock: clock, heard: heard, byName: map[string]*engine{}}
	for service, e := range es.byName {
		trial.byName[service] = &engine{
			ownOnly: e.ownOnly,
			url:     e.url, token: e.token, ca: e.ca, timeout: e.timeout, client: e.client, perRequest: e.perRequest,
			revalidate: e.revalidate,
			lifetime:   ctx,
			asking:     make(chan struct{}, maxAsking),
			reviewing:  make(chan struct{}, maxReviewing),
			cache:      cache{clock: clock},
		}
	}
	return trial
}
