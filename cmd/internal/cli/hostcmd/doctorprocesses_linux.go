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
	"github.com/curfew-proxy/curfew/agent/rundir"
	"github.com/curfew-proxy/curfew/cmd/internal/cli"
	"github.com/curfew-proxy/curfew/internal/kernel/denial"
	"github.com/curfew-proxy/curfew/internal/kernel/verifier"
	"github.com/curfew-proxy/curfew/internal/ssh/reaper"
	"github.com/curfew-proxy/curfew/internal/ssh/sshpenalty"
)

// examineProcesses tests what the setting "processes" needs. It loads no tracing program unless the configuration file
// has that setting. The error means that the agent would refuse the file.
func (a *app) examineProcesses(ctx context.Context) ([]agent.Finding, error) {
	info, _ := rundir.Read(filepath.Dir(a.Socket)) // without a running agent, the default file counts
	hooks := configHooks(ctx, false)
	hooks.FindLoophole = nil
	c, err := config.Load(cmp.Or(info.Config, cli.DefaultConfig), hooks)
	if err != nil {
		return nil, nil // curfew config check says why
	}
	services := slices.DeleteFunc(c.Services, func(s config.Service) bool { return s.Processes == "" })
	if len(services) == 0 {
		return nil, nil
	}

	const advice = "correct it, or remove processes from the configuration"
	waitsForInput := exec.Command("/proc/self/exe", cli.NoteVerb, "unused")
	err = reaper.SelfTest(waitsForInput)
	if errors.Is(err, fs.ErrPermission) && verifier.Explain(err) == nil {
		hint := denial.Hint("run this as root", denial.BPF, denial.Perfmon)
		unknown := agent.Finding{Name: "processes", Untested: true, Detail: "not tested: " + err.Error(), Hint: hint}
		return []agent.Finding{unknown}, cli.Hint(errTestDenied, "%s", hint)
	}
	if err != nil {
		failed := agent.Finding{Name: "processes", Detail: err.Error(), Hint: advice}
		return []agent.Finding{failed}, cli.Hint(errors.New("this host cannot track processes"), advice)
	}

	list := []agent.Finding{{Name: "processes", OK: true, Detail: "a new process was marked, found and ended"}}
	for _, s := range services {
		f := agent.Finding{Name: "processes of " + s.Name, OK: true}
		if f.Detail, err = reaper.ExamineUpstream(ctx, s.Upstream); err != nil {
			f.OK = false
			f.Detail = err.Error()
			f.Hint = "set upstream to the port of OpenSSH's sshd on this host, with no forwarder in between"
		}
		if errors.Is(err, sshpenalty.ErrTurnedAway) {
			f.Hint = "see " + sshpenalty.Guide
		}
		list = append(list, f)
	}
	return list, nil
}
