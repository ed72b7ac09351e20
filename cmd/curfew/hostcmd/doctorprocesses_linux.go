// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf/verifier"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
	"github.com/curfew-proxy/curfew/internal/util/denial"
)

// examineProcesses tests what tracking processes needs. It loads no tracing program unless the configuration file has a
// tracked service. The error means that the agent would refuse the file. What fails only for the default is a warning.
func (a *app) examineProcesses(ctx context.Context) (list, warnings []agent.Finding, _ error) {
	info, _ := rundir.Read(filepath.Dir(a.Socket)) // without a running agent, the default file counts
	hooks := configHooks(ctx, false)
	hooks.SkipLoopholes = true
	c, err := config.Load(cmp.Or(info.Config, cli.DefaultConfig), hooks)
	if err != nil {
		return nil, nil, nil // curfew config check says why
	}
	services := slices.DeleteFunc(c.Services, func(s config.Service) bool { return !s.TracksHere() })
	if len(services) == 0 {
		return nil, nil, nil
	}

	host, err := testTracking()
	isRequired := slices.ContainsFunc(services, func(s config.Service) bool { return !s.ProcessesByDefault })
	switch {
	case err != nil && isRequired:
		return []agent.Finding{host}, nil, err
	case err != nil:
		return nil, []agent.Finding{host}, nil
	}

	list = []agent.Finding{host}
	for _, s := range services {
		if f := examineSSHD(ctx, s); f.OK || !s.ProcessesByDefault {
			list = append(list, f)
		} else {
			warnings = append(warnings, f)
		}
	}
	return list, warnings, nil
}

// testTracking marks and ends a process of its own.
func testTracking() (agent.Finding, error) {
	const advice = "fix the cause, or set processes: never"

	waitsForInput := exec.Command("/proc/self/exe", cli.NoteVerb, "unused")
	err := reaper.SelfTest(waitsForInput)
	if errors.Is(err, fs.ErrPermission) && verifier.Explain(err) == nil {
		hint := denial.Hint("run this as root", denial.BPF, denial.Perfmon)
		unknown := agent.Finding{Name: "processes", Untested: true, Detail: "not tested: " + err.Error(), Hint: hint}
		return unknown, cli.Hint(errTestDenied, "%s", hint)
	}
	if err != nil {
		failed := agent.Finding{Name: "processes", Detail: err.Error(), Hint: advice}
		return failed, cli.Hint(errors.New("this host can't track processes"), advice)
	}
	return agent.Finding{Name: "processes", OK: true, Detail: "a new process was tagged, found, and killed"}, nil
}

func examineSSHD(ctx context.Context, s config.Service) agent.Finding {
	detail, err := reaper.ExamineUpstream(ctx, s.Upstream)
	f := agent.Finding{Name: "processes of " + s.Name, OK: err == nil, Detail: detail}
	if err != nil {
		f.Detail = err.Error()
		f.Hint = "set upstream to the port of OpenSSH's sshd on this host, with no forwarder in between"
	}
	if errors.Is(err, sshpenalty.ErrTurnedAway) {
		f.Hint = "see " + sshpenalty.Guide
	}
	return f
}
