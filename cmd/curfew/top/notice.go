// SPDX-License-Identifier: Apache-2.0

package top

import (
	"errors"
	"slices"
	"strings"

	"charm.land/lipgloss/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// notice is the answer to the last order. It takes the place of the last events and the keys, until the next key.
type notice killreport.Report

// failure returns the notice about an order that has no result.
func failure(doubt string, err error) notice {
	hint := ""
	if e, ok := errors.AsType[*api.Error](err); ok {
		hint = e.Hint
	}
	return notice{Level: killreport.Bad, Verdict: killreport.OfError(doubt, err.Error(), hint)}
}

// lines returns the verdict in its colour, and as much of the rest as fits into a height.
func (n notice) lines(width, height int) []string {
	styles := map[killreport.Level]lipgloss.Style{killreport.Good: good, killreport.Warn: warning, killreport.Bad: bad}

	var lines []string
	add := func(style lipgloss.Style, lead string, texts ...string) {
		for _, line := range slices.DeleteFunc(slices.Clone(texts), func(s string) bool { return s == "" }) {
			wrapped := style.Width(width).PaddingLeft(1).Render(lead + commandsApart(display.Clean(line)))
			lines = append(lines, strings.Split(wrapped, "\n")...)
		}
	}

	add(styles[n.Level].Bold(true), "", n.Verdict)
	height = max(height, len(lines)+1)

	add(warning, "warning: ", n.Warnings...)
	add(plain, "", n.Details...)
	add(plain, "hint: ", n.Hints...)
	add(quiet, "", n.Unseen)

	if len(lines) > height {
		lines = append(lines[:height-1], quiet.Render(" enlarge the window to see more"))
	}
	return lines
}

// commandsApart gives the commands at the end of a text their own lines. They could break at a hyphen otherwise.
func commandsApart(line string) string {
	sentence, command := shell.CutCommand(line)
	if command == "" {
		return line
	}

	if i := strings.LastIndex(sentence, "; "); i >= 0 {
		if earlier := commandsApart(sentence[:i]); earlier != sentence[:i] {
			sentence = earlier + "\n" + sentence[i+len("; "):]
		}
	}
	return sentence + ":\n" + command
}
