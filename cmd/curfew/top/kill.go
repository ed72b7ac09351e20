// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"fmt"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// dialog asks whether to end a session or a connection. Its default answer is no.
type dialog struct {
	of         entry
	connection *api.NodeConnection // takes the place of the entry, or is nil
	found      *api.KillResult     // what would end; nil: not known yet
	err        error
	reason     string
	entered    bool // the user has pressed enter after a reason
}

// request returns the kill that the dialog asks about.
func (d *dialog) request() api.KillRequest {
	if c := d.connection; c != nil {
		return api.KillRequest{Connection: c.ID, Node: c.Node}
	}
	return d.of.request()
}

func (d *dialog) name() string {
	if c := d.connection; c != nil {
		return cmp.Or(c.User, c.Subject) + " to " + c.Service
	}
	return d.of.name()
}

// preview is the result of a dry run.
type preview struct {
	dialog *dialog // that asked; it may be closed by now
	result api.KillResult
	err    error
}

// ordered returns the notice about a kill.
func ordered(req api.KillRequest, res api.KillResult, err error) notice {
	if err != nil {
		return failure(killreport.AccessDoubt, err)
	}
	return notice(killreport.Kill{Request: req, Result: res}.ReportWithLock())
}

// openDialog asks about the selected session or connection, and finds out what would end.
func (m *model) openDialog() tea.Cmd {
	s := m.selected()
	d := &dialog{connection: m.selectedConnection()}
	if m.ReadOnly || (s == nil && d.connection == nil) {
		return nil
	}
	if s != nil {
		d.of = *s
	}
	m.dialog = d
	return func() tea.Msg {
		req := d.request()
		req.DryRun = true
		r, err := api.KillOutcome(m.Agent.Kill(m.ctx, req))
		return preview{d, r, err}
	}
}

// pressInDialog takes the reason as text. The default answer is no, so only ctrl+k ends the session. Enter after a
// reason leaves the dialog open: the user could take its end for the end of the session.
func (m *model) pressInDialog(key tea.KeyPressMsg) tea.Cmd {
	d := m.dialog
	switch key.String() {
	case "esc", "enter":
		if d.entered = key.String() == "enter" && d.reason != ""; !d.entered {
			m.dialog = nil
			m.notice = notice{Verdict: "Nothing was terminated."}
		}
	case "ctrl+k", "ctrl+l":
		locksConnection := d.connection != nil && key.String() == "ctrl+l"
		if d.found == nil || d.err != nil || locksConnection {
			return nil
		}
		m.dialog = nil
		return func() tea.Msg {
			req := d.request()
			if key.String() == "ctrl+l" { // the session names exactly one user
				req = api.KillRequest{Session: d.of.ID.String(), Lock: true}
			}
			req.Reason = d.reason
			r, err := api.KillOutcome(m.Agent.Kill(m.ctx, req))
			return ordered(req, r, err)
		}
	default:
		d.reason = edit(d.reason, key)
	}
	return nil
}

// view returns the question of a dialog.
func (d *dialog) view(width int) string {
	found := "Looking for connections..."
	switch {
	case d.err != nil:
		found = display.Clean(d.err.Error())
	case d.connection != nil:
		found = fmt.Sprintf("This closes the connection from %s and cancels its statement. The session stays live.",
			d.connection.Source)
	case d.found != nil:
		then := "The user can sign in again."
		if d.found.WouldLock {
			then = "The user will also be locked out, because the provider's cookie would be enough to sign in again."
		}
		found = fmt.Sprintf("This destroys %s on this node and any on other nodes. %s",
			listing.Count(len(d.found.Connections), "connection"), then)
	}
	what, reminder := "the session", ""
	if d.of.all != nil {
		what = "all sessions"
		if d.found != nil && d.err == nil {
			found = fmt.Sprintf("This terminates %s. %s", listing.Count(len(d.found.Sessions), "session"), found)
		}
	}
	if d.found != nil && d.err == nil {
		found += describeProcesses(*d.found)
	}
	keys := bad.Render("ctrl+l") + " terminates all of the user's sessions and refuses new ones"
	whose := " for "
	if d.connection != nil {
		what = "the connection"
		whose = " from "
		keys = ""
	}
	if d.entered {
		reminder = warning.Render("Nothing has been terminated yet. Press ctrl+k.")
	}
	return question.Width(width).Render(strings.Join([]string{
		bold.Render("Kill " + what + whose + display.Clean(d.name()) + "?"), "", found, "",
		"Reason: " + display.Clean(d.reason) + "█", reminder,
		bad.Render("ctrl+k") + " kills " + what + "    esc: cancel",
		keys,
	}, "\n"))
}

// maxPrograms limits the groups of processes in a dialog, so that its keys fit on a screen of 24 lines.
const maxPrograms = 4

// describeProcesses returns the lines about the processes of a dry run, each after a line break.
func describeProcesses(found api.KillResult) string {
	var b strings.Builder
	report := killreport.OfProcesses(found)
	if summary := report.Summary(); summary != "" {
		b.WriteString("\n" + display.Clean(summary))
	}
	for _, line := range report.Lines(maxPrograms) {
		b.WriteString("\n  " + display.Clean(line))
	}

	if line := killreport.Unseen(found); line != "" {
		b.WriteString("\n" + display.Clean(line))
	}
	return b.String()
}
