// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// keep replaces the session and the key in the store, and then calls Config.AfterSignIn. If the key is new, it ends the
// session of the old key, because the user cannot sign out of it without the key. The log says if that fails.
func (a *Agent) keep(ctx context.Context, key *Key, sess api.Session) error {
	oldKey, err := a.Store.LoadKey()
	had := err == nil
	isExtension := had && bytes.Equal(oldKey.Certificate[0], key.cert.Raw)
	old, _ := a.Store.LoadSession() // for the message only
	if err := a.Store.SaveLogin(key, sess); err != nil {
		return err
	}

	// With the catalog, the client can use other nodes. After an error, the next command fetches it.
	_, _ = a.fetchCatalog(ctx)

	// Each of the other steps needs a connection of its own, so they run at the same time.
	if had && !isExtension {
		wait := a.inParallel(func(b *Agent) { b.endReplaced(ctx, oldKey, old) })
		defer wait()
	}
	if at := a.reached.Load(); !a.knowsAuthorities && at == a.Address { // they may have changed since the last sign-in
		wait := a.inParallel(func(b *Agent) { b.keepAuthorities(ctx) })
		defer wait()
	}
	if a.afterSignIn != nil && *a.afterSignIn != nil {
		(*a.afterSignIn)(ctx, a.Address)
	}
	return nil
}

// inParallel starts a step with a copy of a. Wait writes its messages, because the log is not safe for concurrent use.
func (a *Agent) inParallel(step func(*Agent)) (wait func()) {
	var messages bytes.Buffer
	b := a.clone(a.cert)
	b.log = &messages

	var running sync.WaitGroup
	running.Go(func() { step(b) })
	return func() {
		running.Wait()
		_, _ = messages.WriteTo(a.log) // there is no other place for them
	}
}

// endReplaced ends the session of a key that is no longer in the store.
func (a *Agent) endReplaced(ctx context.Context, key tls.Certificate, last api.Session) {
	var out api.LoggedOut
	err := a.withCert(key).do(ctx, http.MethodDelete, api.PathSession+"?replaced=true", nil, &out)
	var e *api.Error
	if err == nil || errors.As(err, &e) && e.Code == api.CodeUnknownKey { // the agent forgets sessions that ended long ago
		return
	}
	fmt.Fprintf(a.log, "Couldn't terminate your previous session %s: %v.\nIt will expire no later than %s. "+
		"An administrator can terminate it now: curfew kill %s\n",
		last.ID.Short(), err, last.Deadline.Local().Format(time.DateTime), last.ID.Short())
}
