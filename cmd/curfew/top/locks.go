// SPDX-License-Identifier: Apache-2.0

package top

import (
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (m *model) lockTable() *table {
	t := &table{width: m.width, empty: "no one is locked out",
		columns: []column{{"WHO", 28}, {"SINCE", 10}, {"ENDS", 14}, {"BY", 24}, {"REASON", 0}}}
	names := cli.NamesakesInLocks(m.locks)
	for _, l := range m.shownLocks() {
		who := names.Target(&l)
		if who != l.Target() {
			t.widenFor(who)
		}
		ends := "when lifted"
		if !l.Expires.IsZero() {
			ends = display.In(time.Until(l.Expires))
		}
		t.add(plain, who, display.Ago(l.Created), ends, l.By, l.Reason)
	}
	t.total = len(t.rows)
	return t
}

// shownLocks returns the locks that match the filter.
func (m *model) shownLocks() (list []api.Lock) {
	for _, l := range m.locks {
		if strings.Contains(strings.ToLower(fmt.Sprintln(l.Target(), l.Users, l.By, l.Reason)), strings.ToLower(m.filter)) {
			list = append(list, l)
		}
	}
	return list
}

// askToUnlock asks whether to lift the lock under the cursor.
func (m *model) askToUnlock() {
	if list := m.shownLocks(); !m.ReadOnly && m.page == pageLocks && m.cursor < len(list) {
		m.unlocking = &list[m.cursor]
	}
}

// pressInUnlock lifts the lock after ctrl+u. Each other key means no.
func (m *model) pressInUnlock(key tea.KeyPressMsg) tea.Cmd {
	l := m.unlocking
	m.unlocking = nil
	if key.String() != "ctrl+u" {
		return nil
	}
	return func() tea.Msg {
		res, err := m.Agent.Unlock(m.ctx, api.UnlockRequest{ID: l.ID})
		if api.ExceptVerdict(err) != nil {
			return failure(killreport.UnlockDoubt, err)
		}
		return notice(killreport.OfUnlock(res, res.Judged(), (*api.Lock).Target))
	}
}

func unlockView(l *api.Lock, width int) string {
	return question.Width(width).Render(strings.Join([]string{
		bold.Render("Lift the lock on " + display.Clean(l.Target()) + "?"), "",
		display.Clean(fmt.Sprintf("Created by %s %s: %s", l.By, display.Ago(l.Created), l.Reason)), "",
		bad.Render("ctrl+u") + " lifts the lock    any other key: cancel",
	}, "\n"))
}
