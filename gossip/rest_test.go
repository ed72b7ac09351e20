// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"bytes"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// resting returns the number of goroutines that wait for news.
func resting() int {
	synctest.Wait()
	stacks := make([]byte, 4<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("gossip.(*rest).wait("))
}

// This test also notices a version of memberlist that offers other room, or encodes probes differently.
func TestGossipRestsUntilThereIsNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, lan)
		defer w.stop()
		w.startAll(3)
		w.eventually("three members", settling, w.whole(3))
		time.Sleep(settling)
		for _, news := range []string{"a", "b", "c"} {
			w.eventually("all at rest", time.Minute, func() bool { time.Sleep(time.Second); return resting() == 3 })
			if err := w.nodes["node1"].Broadcast(news, []byte(news)); err != nil {
				t.Fatal(err)
			}
			spread := func() bool { return w.nodes["node2"].has(news) && w.nodes["node3"].has(news) }
			w.eventually("the news", gossipInterval, spread)
		}
	})
}

func TestSuspicionEndsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, lan)
		defer w.stop()
		w.startAll(gossipNodes + 1) // so a round of gossip misses nobody
		time.Sleep(time.Minute)
		w.crash("node2")
		dead := func() (n int) {
			for _, node := range w.nodes {
				if node.state("node2") == Dead {
					n++
				}
			}
			return n
		}
		w.eventually("the first notices", 15*time.Second, func() bool { return dead() > 0 })
		w.eventually("all notice", 5*gossipInterval, func() bool { return dead() == gossipNodes })
	})
}
