// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	maxCached      = 10_000      // answers of one engine; about 2 MB
	maxRefusalLife = time.Second // maximum time for a refusal, so that new permissions take effect soon
)

// cache stores answers for a limited time. It is safe for concurrent use.
type cache struct {
	life  time.Duration // 0: nothing is stored
	clock session.Clock

	mu   sync.Mutex
	kept map[key]kept
}

type kept struct {
	answer       answer
	asked, until session.Instant // the clock also runs while the host is suspended
}

// get returns the stored answer to a request. It deletes an answer whose request was sent before since.
func (c *cache) get(k key, since session.Instant) (answer, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.kept[k]
	if ok && (c.clock.Boot() >= e.until || e.asked < since) {
		delete(c.kept, k)
		return answer{}, false
	}
	return e.answer, ok
}

// put stores the answer to a request that was sent at asked, unless there is a newer one.
func (c *cache) put(k key, a answer, asked session.Instant) {
	life := c.life
	if !a.allow {
		life = min(life, maxRefusalLife)
	} else if !a.until.IsZero() { // a connection that uses the answer needs time to ask for a later end
		life = min(life, a.until.Sub(c.clock.Wall())/2)
	}
	if life <= 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.kept[k].asked > asked {
		return
	}
	for old := range c.kept {
		if len(c.kept) < maxCached {
			break
		}
		delete(c.kept, old) // a random one; the engine is asked again
	}
	c.kept[k] = kept{a, asked, c.clock.Boot().Add(life)}
}
