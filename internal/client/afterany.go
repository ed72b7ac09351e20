// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"
)

// afterAny calls f once, in a new goroutine, when one of the events has happened. Until then it needs no goroutine,
// whose stack would be much of an idle connection's memory. A nil event never happens. Release prevents the call, or
// waits for its end.
func afterAny(f func(), events ...context.Context) (release func()) {
	var once sync.Once
	var stops []func() bool
	for _, event := range events {
		if event != nil {
			stops = append(stops, context.AfterFunc(event, func() { once.Do(f) }))
		}
	}

	return func() {
		for _, stop := range stops {
			stop()
		}
		once.Do(func() {})
	}
}

func hasHappened(event context.Context) bool { return event != nil && event.Err() != nil }
