// SPDX-License-Identifier: Apache-2.0

package top

import (
	"fmt"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// dialog asks whether to end a session. Its default answer is no.
type dialog struct {
	of      entry
	found   *api.KillResult // what would end; nil: not known yet
	err     error
	reason  string
	entered bool // the user has pressed enter after a reason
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
	if statements := k.result.Statements().String(); statements != "" {
		return k.verdict() + "; " + statements
	}
	return k.verdict()
}

// verdict says whether access is over, or else names the worst problem.
func (k killed) verdict() string {
	r := k.result
	destroyed, unconfirmed := r.Destroyed, []string(nil)
	if len(r.Nodes) > 0 {
		destroyed = 0 // this node is among them
	}
	for _, n := range r.Nodes {
		destroyed += n.Destroyed
		if !n.Proven() {
			unconfirmed = append(unconfirmed, n.Name)
		}
	}
	switch {
	case k.err != nil:
		return fmt.Sprintf("%s: not ended: %v", k.who, k.err)
	case r.Left > 0 || !r.Verified:
		return fmt.Sprintf("%s: ended, but %s may be left; see: curfew connections", k.who, text.Count(r.Left, "connection"))
	case len(unconfirmed) > 0:
		return fmt.Sprintf("%s: ended here, but NOT CONFIRMED by %s", k.who, strings.Join(unconfirmed, ", "))
	case r.Statements().MayRun > 0:
		return k.who + ": ended, but LOOK AT THE DATABASE"
	case len(r.Outdated()) > 0:
		return fmt.Sprintf("%s: ended, but CAN SIGN IN at older nodes: %s", k.who, strings.Join(r.Outdated(), ", "))
	case len(r.Created) > 0:
		return fmt.Sprintf("%s: ended, but has created %s; first: curfew kill %s", k.who,
			text.Count(len(r.Created), "live session"), r.Created[0].ID.Short())
	case len(r.ComeBack) > 0:
		return fmt.Sprintf("%s: ended, but CAN COME BACK without a password; see: curfew lock --help", k.who)
	case r.Unrecorded != "":
		return fmt.Sprintf("%s: ended, but the audit trail has no record of it: %s", k.who, r.Unrecorded)
	case r.Lock != nil:
		return fmt.Sprintf("%s: locked out, %s destroyed, none is left", k.who, text.Count(destroyed, "connection"))
	default:
		return fmt.Sprintf("%s: ended, %s destroyed in %s, none is left", k.who, text.Count(destroyed, "connection"), text.Precise(r.Took.Duration()))
	}
}

// openDialog asks about the selected session, and finds out what would end.
func (m *model) openDialog() tea.Cmd {
	s := m.selected()
	if m.ReadOnly || s == nil {
		return nil
	}
	d := &dialog{of: *s}
	m.dialog = d
	return func() tea.Msg {
		req := d.of.request()
		req.DryRun = true
		r, err := m.kill(req)
		return preview{d, r, err}
	}
}

// kill sends a kill to the agent. An older agent refuses the field issuer, and can only end all users with the subject.
func (m *model) kill(req api.KillRequest) (api.KillResult, error) {
	r, err := m.Agent.Kill(m.ctx, req)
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
		if d.found == nil || d.err != nil {
			return nil
		}
		m.dialog = nil
		return func() tea.Msg {
			req := d.of.request()
			if key.String() == "ctrl+l" { // the session names exactly one user
				req = api.KillRequest{Session: d.of.ID.String(), Lock: true}
			}
			req.Reason = d.reason
			r, err := m.kill(req)
			return killed{d.of.name(), r, err}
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
	if d.entered {
		reminder = warning.Render("Nothing has ended yet. Press ctrl+k.")
	}
	return question.Width(width).Render(strings.Join([]string{
		bold.Render("End " + what + " of " + text.Clean(d.of.name()) + "?"), "", found, "",
		"Reason: " + text.Clean(d.reason) + "█", reminder,
		bad.Render("ctrl+k") + " ends " + what + "    esc: do nothing",
		bad.Render("ctrl+l") + " ends all sessions of the user, and refuses new ones",
	}, "\n"))
}
