// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// renewalPatience is how long the files of a certificate may be unusable before the status says so.
const renewalPatience = 10 * time.Second

// renewalWatch looks for renewed certificates and passwords in the privileged process. It reads the files that the
// settings in use name, and never the configuration file. It compares contents, so it does not matter how a tool
// replaces the files. All that must outlast an upgrade is in the settings. Only one goroutine may use it.
type renewalWatch struct {
	log      *slog.Logger
	now      func() time.Time
	retryLog throttle.Log

	source  *enforcer.Settings // of files and inUse
	files   []config.TLS
	inUse   settings.Renewal
	changes map[config.TLS]*fileChange // of the files that differ from those in use

	passwordChanges map[string]*passwordChange // the same, by path
	passwordUsers   map[string][]string        // see config.Config.PasswordUsers
}

// fileChange is what the watch remembers of a pair between two looks.
type fileChange struct {
	since time.Time
	last  servercert.Pair
}

// refresh is enforcer.Config.Refresh.
func (w *renewalWatch) refresh(source *enforcer.Settings) []byte {
	if source != w.source {
		w.follow(source)
	}
	next := settings.Renewal{Pairs: slices.Clone(w.inUse.Pairs)}
	for i, files := range w.files {
		var err error
		if next.Pairs[i], err = w.look(files, w.inUse.Pairs[i]); err != nil {
			next.Problems = append(next.Problems, fmt.Sprintf(
				"the files for %s changed, but the old certificate is still in use: %v", files.Certificate, err))
		}
	}
	next.Passwords, next.PasswordProblems = w.lookAtPasswords()
	if slices.EqualFunc(next.Pairs, w.inUse.Pairs, servercert.Pair.Equal) && slices.Equal(next.Problems, w.inUse.Problems) &&
		maps.Equal(next.Passwords, w.inUse.Passwords) && slices.Equal(next.PasswordProblems, w.inUse.PasswordProblems) {
		return nil
	}
	content, err := withRenewal(source.Content, next)
	if err != nil {
		w.retryLog.Error(w.log, "renewed certificates not passed on", "error", err)
	}
	return content
}

// follow notes which certificates new settings have.
func (w *renewalWatch) follow(source *enforcer.Settings) {
	w.source, w.files, w.inUse = source, nil, settings.Renewal{}
	r := settings.Proxy{Config: &config.Config{}}
	if err := json.Unmarshal(source.Content, &r); err != nil {
		w.log.Error("renewed certificates need a reload: the settings in use cannot be read", "error", err)
		return
	}
	w.files, w.inUse = r.AllCertificates(), r.Certificates()
	w.followPasswords(&r)
	if r.Renewal == nil || w.changes == nil { // a reload has read all files
		w.changes, w.passwordChanges = map[config.TLS]*fileChange{}, map[string]*passwordChange{}
	}
}

// look returns the pair to use. That is the one in the files, if it is sound and was the same at the last look.
// The error says why the files have been unusable for renewalPatience.
func (w *renewalWatch) look(files config.TLS, inUse servercert.Pair) (servercert.Pair, error) {
	found, err := files.Read()
	if err == nil && found.Equal(inUse) {
		delete(w.changes, files)
		return inUse, nil
	}
	change := w.changes[files]
	if change == nil {
		change = &fileChange{since: w.now()}
		w.changes[files] = change
	}
	settled := found.Equal(change.last)
	change.last = found
	if err == nil {
		err = found.CheckRenewal(inUse, w.now())
	}
	switch {
	case err == nil && settled:
		return found, nil
	case w.now().Sub(change.since) < renewalPatience:
		return inUse, nil
	}
	return inUse, err
}

// withRenewal sets settings.Proxy.Renewal in JSON. It keeps unknown fields: after an upgrade that is half done, the
// settings are those of a newer program.
func withRenewal(content []byte, r settings.Renewal) (_ []byte, err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(content, &fields); err != nil {
		return nil, err
	}
	if fields["renewal"], err = json.Marshal(r); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}
