// SPDX-License-Identifier: Apache-2.0

//go:build linux

package session_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

// printer observes the ends of sessions. The agent ends their connections here.
type printer struct{ session.NoObserver }

func (printer) Ended(e session.Ending) {
	fmt.Println("ended the session of", e.Session.Identity.Subject)
}

// A session is found by its client's key. After its end, the same lookup says why it has ended.
func Example() {
	table, err := session.NewTable(session.TableConfig{
		Clock:    hostclock.Clock{},
		Observer: printer{},
	})
	if err != nil {
		log.Fatal(err)
	}

	key := session.Key{1} // a real one is session.KeyOf the client's certificate
	alice := session.Identity{Issuer: "https://login.example.com", Subject: "alice"}
	created, err := table.Create(session.Session{Identity: alice, Key: key}, 8*time.Hour)
	if err != nil {
		log.Fatal(err)
	}

	if found, err := table.ByKey(key); err == nil {
		fmt.Println("the key belongs to", found.Identity.Subject)
	}

	kill := session.End{Reason: session.ReasonKilled, By: "carol", Message: "laptop stolen"}
	if _, err := table.End(created.ID, kill); err != nil {
		log.Fatal(err)
	}

	_, err = table.ByKey(key)
	if ended, ok := errors.AsType[*session.EndedError](err); ok {
		fmt.Println("refused:", ended.End.Explain())
	}

	// Output:
	// the key belongs to alice
	// ended the session of alice
	// refused: an administrator terminated it (killed): "laptop stolen"
}

// Run ends each session at its deadline.
func ExampleTable_Run() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	table, err := session.NewTable(session.TableConfig{
		Clock: hostclock.Clock{},
		Observer: &faketable.Hooks{OnEnd: func(e session.Ending) {
			fmt.Println(e.Session.Ended.Explain())
			stop()
		}},
	})
	if err != nil {
		log.Fatal(err)
	}

	s := session.Session{Identity: session.Identity{Subject: "alice"}, Key: session.Key{1}}
	if _, err := table.Create(s, 50*time.Millisecond); err != nil {
		log.Fatal(err)
	}

	if err := table.Run(ctx); err != nil {
		log.Fatal(err)
	}

	// Output:
	// it reached its time limit (absolute-timeout)
}
