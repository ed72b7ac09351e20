// SPDX-License-Identifier: Apache-2.0

// Package operations is an oracle for the changes and accidents of a site. A site begins with curfew setup, and lives through
// a seeded series of changes. Each is made with the manual's commands, and with what the programs print.
//
// After each change, good users must reach the same servers in the same ways, killed users must stay out, reports must
// agree with what the servers see, hints must help, and the audit trail must say who was connected when.
// The package runs the programs, and calls none of their code.
package operations

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/released"
)

var (
	series   = flag.String("changes", shortRun, "names of changes, with commas; a space begins another site")
	patience = flag.Duration("patience", 2*harness.Timeout, "how long a site may take to recover")
)

const shortRun = "certificate,balancer-by-name,join,rename-host,power-cut"

const (
	lastRelease   = "ecb2ddc36a65536be786713f480aa655e3c8c2b6"
	changesAtSite = 16 // then a new site begins, because some changes happen only once

	// farSitesAtOnce is for -line. There a change takes minutes, nearly all of them waiting.
	farSitesAtOnce = 4
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestLife(t *testing.T) {
	results := &tally{played: map[string]int{}, faults: map[string]string{}}
	t.Cleanup(func() { t.Log(results) })

	if harness.Duration() == 0 {
		for i, names := range strings.Fields(*series) {
			siteSeed := harness.Seed() + uint64(i)
			t.Run(fmt.Sprint("seed ", siteSeed), func(t *testing.T) {
				t.Parallel()
				playSeries(t, results, siteSeed, strings.Split(names, ","))
			})
		}
		return
	}

	sites := uint64(1)
	if harness.RoundTrip() > 0 {
		sites = farSitesAtOnce
	}

	var playing sync.WaitGroup
	until := time.Now().Add(harness.Duration())
	for i := range sites {
		playing.Go(func() {
			for next, skipped := harness.Seed()+i, false; time.Now().Before(until) && !skipped; next += sites {
				t.Run(fmt.Sprint("seed ", next), func(t *testing.T) {
					defer func() { skipped = t.Skipped() }()
					playRandom(t, results, next, until)
				})
			}
		})
	}
	playing.Wait()
}

func playSeries(t *testing.T, results *tally, seed uint64, names []string) {
	s := startSite(t, results, seed, slices.Contains(names, "upgrade"))
	for _, name := range names {
		possible := s.possibleChanges()
		i := slices.IndexFunc(possible, func(c change) bool { return c.name == name })
		if i < 0 {
			t.Fatalf("-changes: %q is not possible here; these are: %v", name, possible)
		}
		s.play(possible[i])
	}
	s.play(laptopReturns)
}

func playRandom(t *testing.T, results *tally, seed uint64, until time.Time) {
	random := rand.New(rand.NewPCG(seed, 1)) // not the site's, so that -changes repeats the site's own choices

	outdated := seed%4 == 0 && harness.RoundTrip() == 0 // that release does not wait for a far database
	s := startSite(t, results, seed, outdated)

	for len(s.history) < changesAtSite && time.Now().Before(until) {
		// Of two changes, the rarer one is played. So a site grows, and meets those with preconditions.
		next := pick(random, s.possibleChanges())
		if other := pick(random, s.possibleChanges()); s.timesPlayed(other) < s.timesPlayed(next) {
			next = other
		}
		s.play(next)
	}
	s.play(laptopReturns)
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

func release(t *testing.T, commit string) string {
	return filepath.Join(released.Source(t, commit), "curfew")
}

// tally sums up all sites. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	played map[string]int    // by change
	faults map[string]string // for each change and broken promise, the flags that repeat it
}

func (r *tally) addChange(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.played[name]++
}

func (r *tally) addFault(fault, flags string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults[fault] = flags
}

func (r *tally) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	lines := []string{fmt.Sprint("played: ", r.played)}
	for _, fault := range slices.Sorted(maps.Keys(r.faults)) {
		lines = append(lines, fmt.Sprintf("fault: %s (%s)", fault, r.faults[fault]))
	}
	return strings.Join(lines, "\n")
}
