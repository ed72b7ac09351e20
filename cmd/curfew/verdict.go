// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// showVerdict prints the warnings of a verdict. It returns the failures as an error with exit code 3, or nil.
func (a *app) showVerdict(v api.Verdict) error {
	for _, p := range v.Warnings() {
		a.warnf("%s; %s", p.Text, a.aim(p.Hint))
	}
	if !v.Failed() {
		return nil
	}

	var texts, hints []string
	for _, p := range v.Failures() {
		texts = append(texts, text.Clean(p.Text))
		if hint := text.Clean(p.Hint); !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	return &hinted{
		err:  errors.New(strings.Join(texts, "\nerror: ")),
		hint: strings.Join(hints, "\nhint: "),
		code: exitLeft,
	}
}
