// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/bpf"
)

// Finding is the result of a test of this host.
type Finding struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"`
	// Untested is as in api.Check. Without OK, it means that this process may not run the test.
	Untested bool `json:"untested,omitempty"`
}

// Slow reports whether the test has run out of time, so that the host may have the feature all the same.
func (f Finding) Slow() bool { return bpf.ProbeItem{Hint: f.Hint}.Slow() }

// Examine tests the layers of enforcement and the sandbox on this host. canStart reports whether an agent would start. Do not call it in
// an agent, because it moves the process between cgroups.
func Examine() (findings []Finding, canStart bool) {
	for _, item := range bpf.Probe() {
		findings = append(findings, Finding{Name: item.Name, OK: item.OK, Detail: item.Detail, Hint: item.Hint,
			Untested: item.Denied})
		canStart = canStart || item.Name == "gate" && item.OK
	}
	confined := Finding{Name: "sandbox", OK: true}
	var err error
	if confined.Detail, err = sandbox.Examine(); err != nil {
		confined.OK, confined.Detail = false, err.Error()
		confined.Hint = "add landlock to the lsm= kernel parameter and reboot"
	}
	return append(findings, confined), canStart
}
