// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/internal/proclist"
	"github.com/curfew-proxy/curfew/cmd/text"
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

// killed is the result of a kill.
type killed struct {
	who    string
	result api.KillResult
	err    error
}

func (k killed) String() string {
	parts := []string{k.verdict(), k.result.Statements().String(), proclist.Untracked(k.result.Untracked),
		proclist.Kubernetes(k.result.Kubernetes), proclist.Of(k.result).Brief()}
	parts = append(parts, proclist.Of(k.result).Notes(1)...)
	return text.Clean(strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; "))
}

// verdict says whether access is over, or else names the problems, the worst first.
func (k killed) verdict() string {
	r := k.result
	verdict := r.Judged(api.KillRequest{})
	destroyed := r.Totals().Destroyed

	var warnings string
	if len(verdict.Problems) > 0 {
		warnings = "; WARNING: " + verdict.String()
	}

	switch {
	case k.err != nil:
		return fmt.Sprintf("%s: not ended: %v", k.who, k.err)
	case verdict.Failed():
		return k.who + ": ended, but " + alarms(verdict)
	case len(r.Created) > 0:
		return fmt.Sprintf("%s: ended, but has created %s; first: curfew kill %s", k.who,
			text.Count(len(r.Created), "live session"), r.Created[0].ID.Short()) + warnings
	case len(r.ComeBack) > 0:
		return fmt.Sprintf("%s: ended, but CAN COME BACK without a password; see: curfew lock --help", k.who) + warnings
	case warnings != "":
		return k.who + ": ended" + warnings
	case r.Lock != nil:
		return fmt.Sprintf("%s: locked out, %s destroyed, none is left", k.who, text.Count(destroyed, "connection"))
	default:
		return fmt.Sprintf("%s: ended, %s destroyed in %s, none is left", k.who, text.Count(destroyed, "connection"), text.Precise(r.Took.Duration()))
	}
}

// alarms puts the failures of a verdict into few words, because the status line has little room.
func alarms(v api.Verdict) string {
	var list []string
	for _, p := range v.Failures() {
		switch p.Kind {
		case api.ProblemStatementMayRun:
			list = append(list, "LOOK AT THE DATABASE")
		case api.ProblemNodeSilent:
			list = append(list, strings.Replace(p.Text, "no answer from", "NOT CONFIRMED by", 1))
		default:
			list = append(list, "NOT OVER: "+p.Text)
		}
	}
	return strings.Join(slices.Compact(list), "; ")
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
		r, err := m.kill(req)
		return preview{d, r, err}
	}
}

// kill sends a kill to the agent. An older agent refuses the field issuer, and can only end all users with the subject.
func (m *model) kill(req api.KillRequest) (api.KillResult, error) {
	r, err := api.KillOutcome(m.Agent.Kill(m.ctx, req))
	if err != nil && strings.Contains(err.Error(), `unknown field "issuer"`) {
		req.Issuer = ""
		return m.Agent.Kill(m.ctx, req)
	}
	return r, err
}

// pressInDialog takes the reason as text. The default answer is no, so only ctrl+k ends the session. Enter after a
// reason leaves the dialog open: the user could take its end for the end of the session.
func (m *model) pressInDialog(key tea.KeyPressMsg) tea.Cmd {
	d := m.dialog
	switch key.String() {
	case "esc", "enter":
		if d.entered = key.String() == "enter" && d.reason != ""; !d.entered {
			m.dialog, m.notice = nil, "nothing was ended"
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
			r, err := m.kill(req)
			return killed{d.name(), r, err}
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
		found = text.Clean(d.err.Error())
	case d.connection != nil:
		found = fmt.Sprintf("This ends the connection from %s, and cancels its statement. The session goes on.",
			d.connection.Source)
	case d.found != nil:
		found = fmt.Sprintf("This destroys %s on this node, and all on other nodes. The user can authenticate again.",
			text.Count(len(d.found.Connections), "connection"))
	}
	what, reminder := "the session", ""
	if d.of.all != nil {
		what = "all sessions"
		if d.found != nil && d.err == nil {
			found = fmt.Sprintf("This ends %s. %s", text.Count(len(d.found.Sessions), "session"), found)
		}
	}
	if d.found != nil && d.err == nil {
		found += describeProcesses(*d.found)
	}
	keys := bad.Render("ctrl+l") + " ends all sessions of the user, and refuses new ones"
	if d.connection != nil {
		what = "the connection"
		keys = ""
	}
	if d.entered {
		reminder = warning.Render("Nothing has ended yet. Press ctrl+k.")
	}
	return question.Width(width).Render(strings.Join([]string{
		bold.Render("End " + what + " of " + text.Clean(d.name()) + "?"), "", found, "",
		"Reason: " + text.Clean(d.reason) + "█", reminder,
		bad.Render("ctrl+k") + " ends " + what + "    esc: do nothing",
		keys,
	}, "\n"))
}

// maxPrograms limits the groups of processes in a dialog, so that its keys fit on a screen of 24 lines.
const maxPrograms = 4

// describeProcesses returns the lines about the processes of a dry run, each after a line break.
func describeProcesses(found api.KillResult) string {
	var b strings.Builder
	report := proclist.Of(found)
	if summary := report.Summary(); summary != "" {
		b.WriteString("\n" + text.Clean(summary))
	}
	for _, line := range report.Lines(maxPrograms) {
		b.WriteString("\n  " + text.Clean(line))
	}

	for _, line := range []string{proclist.Untracked(found.Untracked), proclist.Kubernetes(found.Kubernetes)} {
		if line != "" {
			b.WriteString("\n" + text.Clean(line))
		}
	}
	return b.String()
}
