// SPDX-License-Identifier: Apache-2.0

package top

import (
	"fmt"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// shownEvents is how many events are below the table.
const shownEvents = 5

// Styles use the 16 colours of the terminal, so that they fit its theme.
var (
	plain    = lipgloss.NewStyle()
	bold     = lipgloss.NewStyle().Bold(true)
	quiet    = lipgloss.NewStyle().Faint(true)
	good     = lipgloss.NewStyle().Foreground(lipgloss.Green)
	warning  = lipgloss.NewStyle().Foreground(lipgloss.Yellow)
	bad      = lipgloss.NewStyle().Foreground(lipgloss.Red)
	question = lipgloss.NewStyle().Border(lipgloss.RoundedBorder()).BorderForeground(lipgloss.Red).Padding(0, 2)
)

// View implements tea.Model.
func (m *model) View() tea.View {
	var lines []string
	switch {
	case m.width == 0 || m.at.IsZero() && m.err == nil:
		lines = []string{" contacting the agent..."}
	case m.help:
		lines = strings.Split(helpText, "\n")
	case m.dialog != nil:
		lines = strings.Split(m.dialog.view(min(m.width, 76)), "\n")
	case m.unlocking != nil:
		lines = strings.Split(unlockView(m.unlocking, min(m.width, 76)), "\n")
	default:
		lines = slices.Concat(m.header(), m.body(), m.footer())
	}
	v := tea.NewView(m.fit(lines))
	v.AltScreen = true
	v.WindowTitle = "curfew top"
	return v
}

// fit cuts lines to the size of the screen, and joins them.
func (m *model) fit(lines []string) string {
	for i, l := range lines {
		lines[i] = plain.MaxWidth(max(m.width, 1)).Render(l)
	}
	return strings.Join(lines[:min(len(lines), max(m.height, 1))], "\n")
}

// state says whether the agent and its cluster enforce.
func (m *model) state() string {
	members, enforcing, passed := 0, 0, 0
	for _, n := range m.cluster.Nodes {
		if n.State != api.NodeRemoved {
			members++
		}
		switch {
		case n.Enforces():
			enforcing++
		case n.State == api.NodeLeft && n.Passed:
			passed++
		}
	}
	nodes := fmt.Sprintf("%d of %d nodes enforcing", enforcing, members)
	switch {
	case m.err != nil:
		return bad.Render("no response: " + display.Clean(m.err.Error()))
	case m.status.Enforcement != "kernel":
		return warning.Render("enforcing in user space only")
	case len(m.status.Layers) > 0 && !slices.Contains(m.status.Layers, "gate"):
		return bad.Render("the gate isn't working")
	case enforcing+passed < members:
		return warning.Render(nodes)
	case members > 1:
		return good.Render(nodes)
	}
	return good.Render("enforcing")
}

// maxMemberProblems is how many problems of other nodes the header has room for.
const maxMemberProblems = 3

func (m *model) header() []string {
	title := fmt.Sprintf(" %s · %s · %s", bold.Render("curfew top"), display.Clean(m.status.Node), m.state())
	now := time.Now().Format(time.TimeOnly)
	var in, out uint64
	for _, r := range m.sessionRates.perSecond {
		in, out = in+r.in, out+r.out
	}
	figures := fmt.Sprintf(" sessions %s   connections %s   in %s/s   out %s/s",
		bold.Render(fmt.Sprint(m.status.Sessions)), bold.Render(fmt.Sprint(m.connectionCount())), display.Bytes(in), display.Bytes(out))
	if kills := m.status.Kills; len(kills) > 0 {
		k := kills[len(kills)-1]
		figures += "   last kill " + display.Precise(k.Took.Duration())
		if !k.Verified {
			figures += bad.Render(" NOT VERIFIED")
		}
	}
	lines := []string{spread(title, now, m.width), figures}
	if d := m.status.Drill; d != nil && d.Passed {
		lines = append(lines, " last drill: "+cli.DescribeDrill(d))
	} else if d != nil {
		lines = append(lines, " "+bad.Render("last drill: "+cli.DescribeDrill(d)))
	}
	for _, p := range m.status.Problems {
		lines = append(lines, " "+warning.Render(display.Clean(p.String())))
	}
	for i, p := range m.status.MemberProblems {
		if i == maxMemberProblems {
			lines = append(lines, " "+warning.Render("other nodes have more problems; see: curfew nodes"))
			break
		}
		lines = append(lines, " "+warning.Render(display.Clean(p.String())))
	}
	if m.missing != "" && len(m.cluster.Nodes) > 1 {
		lines = append(lines, " "+warning.Render(display.Clean("connections may be missing: "+m.missing)))
	}
	return append(lines, "")
}

// connectionCount returns the number of connections on all nodes that are alive.
func (m *model) connectionCount() int {
	count := m.status.Connections
	for _, n := range m.cluster.Nodes {
		if !n.Self && n.State == api.NodeAlive {
			count += n.Connections
		}
	}
	return count
}

// spread puts one text at the left end of a line and one at the right end.
func spread(left, right string, width int) string {
	return left + strings.Repeat(" ", max(1, width-lipgloss.Width(left)-lipgloss.Width(right)-1)) + right
}

// rows returns how many rows of the table fit on the screen.
func (m *model) rows() int {
	return max(1, m.height-len(m.header())-len(m.footer())-1)
}

// body returns the table of the page, and empty lines down to the footer.
func (m *model) body() []string {
	t, rows := m.table(), m.rows()
	if m.filter != "" {
		t.empty = "nothing matches the filter"
	}
	lines := t.lines(rows, m.cursor)
	return append(lines, make([]string, 1+rows-len(lines))...)
}

// minRowsBesideNotice is what a long notice leaves of the table, with its titles.
const minRowsBesideNotice = 2

func (m *model) footer() (lines []string) {
	hasNotice := m.notice.Verdict != ""
	if m.page != pageEvents && !hasNotice {
		lines = m.lastEvents()
	}
	var tabs strings.Builder
	for i, name := range pages {
		tabs.WriteString(plain.Reverse(page(i) == m.page).Render(fmt.Sprintf(" %d %s ", i+1, name)))
	}
	lines = append(lines, "", tabs.String()+quiet.Render(strings.Repeat("─", max(m.width-lipgloss.Width(tabs.String()), 0))))

	if hasNotice {
		return append(lines, m.notice.lines(m.width, m.height-len(m.header())-len(lines)-minRowsBesideNotice)...)
	}
	return append(lines, m.statusLine())
}

// statusLine returns the last line of the screen.
func (m *model) statusLine() string {
	if m.filtering {
		return fmt.Sprintf(" filter: %s█   enter keeps it, esc clears it", display.Clean(m.filter))
	}
	keys := "esc sessions"
	if m.page == pageSessions {
		keys = "enter connections   s sort"
		if !m.ReadOnly {
			keys += "   k kill session"
		}
	}
	if m.page == pageConnections && !m.ReadOnly {
		keys += "   k kill connection"
	}
	if m.page == pageLocks && !m.ReadOnly {
		keys += "   u unlock"
	}
	line := " / filter   " + keys + "   ? help   q quit"
	if m.ReadOnly {
		line += "   (read only)"
	}
	if t := m.table(); m.filter != "" {
		line += fmt.Sprintf("   %d match %q", t.total, m.filter)
	} else if t.total > max(maxRows, len(t.rows)) {
		line += fmt.Sprintf("   the first %d of %d", maxRows, t.total)
	}
	return quiet.Render(line)
}

// lastEvents returns the newest events, after an empty line.
func (m *model) lastEvents() []string {
	lines := m.eventTable().lines(shownEvents, -1)
	lines[0] = "" // instead of the titles
	return lines
}
