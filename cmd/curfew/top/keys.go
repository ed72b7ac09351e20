// SPDX-License-Identifier: Apache-2.0

package top

import tea "charm.land/bubbletea/v2"

const helpText = `
 Keys

   tab, 1 to 6    show sessions, connections, nodes, events, locks, or services
   up, down       select a row; pgup and pgdown scroll by a screen
   /              filter by name, group, service, or address
   enter          show the selected session's or user's connections
   esc            go back to all sessions
   s              sort sessions by soonest expiration or by newest
   k              kill the selected connection, session, or user, or lock the
                  user out (asks first)
   u              lift the selected lock (asks first)
   q, ctrl+c      quit

 TIME LEFT is the time until the session expires if it isn't used.
 Sessions in yellow expire within ten minutes.
 The connections page covers all nodes. The sessions page and the top lines
 only count connections on this node.

 Press any key to go back.`

// press does what a key stands for.
func (m *model) press(key tea.KeyPressMsg) (cmd tea.Cmd) {
	before := m.query
	m.notice = notice{}
	switch {
	case key.String() == "ctrl+c":
		return tea.Quit
	case m.help:
		m.help = false
	case m.dialog != nil:
		cmd = m.pressInDialog(key)
	case m.unlocking != nil:
		cmd = m.pressInUnlock(key)
	case m.filtering:
		m.pressInFilter(key)
	default:
		cmd = m.pressInTable(key.String())
	}
	if m.query != before {
		m.cursor = 0
		return m.fetch()
	}
	return cmd
}

func (m *model) pressInTable(key string) tea.Cmd {
	switch key {
	case "q":
		return tea.Quit
	case "k":
		return m.openDialog()
	case "u":
		m.askToUnlock()
	case "/":
		m.filtering = true
	case "?":
		m.help = true
	case "s":
		m.newest = !m.newest
	case "tab":
		m.page, m.filter = (m.page+1)%page(len(pages)), ""
	case "1", "2", "3", "4", "5", "6":
		m.page, m.filter = page(key[0]-'1'), ""
	case "esc":
		m.page, m.filter = pageSessions, ""
	case "enter":
		if s := m.selected(); s != nil {
			m.page, m.filter = pageConnections, s.ID.Short()
			if s.all != nil {
				m.filter = s.Identity.Subject
			}
		}
	case "up":
		m.move(-1)
	case "down":
		m.move(1)
	case "pgup":
		m.move(-m.rows())
	case "pgdown":
		m.move(m.rows())
	}
	return nil
}

// move moves the cursor some rows down, but not out of the table. Negative numbers mean up.
func (m *model) move(rows int) { m.cursor = max(0, min(m.cursor+rows, len(m.table().rows)-1)) }

func (m *model) pressInFilter(key tea.KeyPressMsg) {
	switch key.String() {
	case "enter":
		m.filtering = false
	case "esc":
		m.filtering, m.filter = false, ""
	default:
		m.filter = edit(m.filter, key)
	}
}

// edit returns a text after a key was pressed at its end.
func edit(text string, key tea.KeyPressMsg) string {
	if key.String() == "backspace" {
		letters := []rune(text)
		return string(letters[:max(0, len(letters)-1)])
	}
	return text + key.Key().Text // empty for keys without a character
}
