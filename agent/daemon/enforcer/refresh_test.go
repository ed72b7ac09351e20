// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"testing"
)

// A proxy process can accept a reload after its timeout. A refresh of the settings before it would undo it.
func TestRefreshDoesNotUndoALateReload(t *testing.T) {
	for name, reload := range map[string]func(*watched){
		"unanswered": func(w *watched) { w.offered[1] = &offer{} },
		"accepted":   func(w *watched) { w.useSettings(Settings{Content: []byte("new")}) },
	} {
		w := &watched{Supervisor: &Supervisor{}, child: &child{fd: -1}, offered: map[uint32]*offer{}}
		w.useSettings(Settings{Content: []byte("old")})
		o := &offer{base: w.accepted.Load(), answer: make(chan answered, 1)}
		reload(w)
		w.sendOffer(o)
		if a := <-o.answer; !errors.Is(a.err, errOvertaken) {
			t.Errorf("%s: %v", name, a.err)
		}
	}
}
