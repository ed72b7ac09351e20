// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/denial"
)

// BreakGlass identifies the agent whose connections KillLocal ends.
type BreakGlass struct {
	Run      string // its run directory
	Instance string // its name on the host; if empty, the run directory has it, or there must be only one agent
	// NoteArgs make this program call NoteLocalKill.
	NoteArgs []string
	// RunNamed says that the operator has named Run. Without Instance, no other agent is then meant.
	RunNamed bool
}

// noteTimeout is how long KillLocal waits until its note for the agent is on the disk. The connections are destroyed before that.
const noteTimeout = 2 * time.Second

// KillLocal ends sessions through the pinned objects in the kernel. It works with the agent stopped, dead or hostile, and
// without a disk. Then it writes a note for the agent, which also ends the sessions that the kernel does not know. The request
// can only use All, Session and Subject. With All, KillLocal also kills the proxy process. It needs root.
func KillLocal(b BreakGlass, req api.KillRequest) (api.KillResult, error) {
	if req.Empty() || !req.Plain() {
		return api.KillResult{}, &api.Error{Code: api.CodeBadRequest,
			Message: "--local can only select by session or subject",
			Hint:    "specify a session, --subject, or --all"}
	}
	if req.SpareProcesses {
		return api.KillResult{}, &api.Error{Code: api.CodeBadRequest, Hint: "omit one of them",
			Message: "--spare-processes requires the agent, so it doesn't work with --local"}
	}

	req.Reason = session.CleanMessage(req.Reason)
	req.Session = session.TrimName(req.Session)
	req.Subject = session.TrimName(req.Subject)

	began := time.Now()
	info, infoErr := rundir.Read(b.Run)
	if errors.Is(infoErr, atomicfile.ErrNewer) { // this program would misread the pinned objects
		return api.KillResult{}, infoErr
	}
	if !req.DryRun {
		outliveLogin()
	}
	pinned, instance, err := b.open(info, infoErr)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnavailable {
		e.Message += ", so nothing was terminated"
	}
	if err != nil {
		return b.endProcessesAlone(info, req, err)
	}
	defer pinned.Close()
	if req.DryRun {
		result, err := previewLocal(pinned, req)
		selectProcesses(instance, info, req, result.Sessions).finish(req, &result)
		return result, err
	}
	// The proxy process is stopped until the note is written. So it knows the reason when it notices the end of its connections.
	thaw := sync.OnceFunc(pinned.Freeze())
	defer thaw()
	matcher := newLocalMatcher(req)
	result, err := endInKernel(pinned, req.All, matcher, began)
	processes := selectProcesses(instance, info, req, result.Sessions)
	processes.end(frozenPatience, &result)
	if infoErr == nil {
		infoErr = b.note(info.State, newLocalKill(began, req, &result))
	}
	thaw()
	processes.finish(req, &result)

	result.Noted = infoErr == nil
	if err == nil && infoErr != nil {
		err = fmt.Errorf("instance %s: the connections were closed, but the agent wasn't notified and may let "+
			"these users back in: %w", instance, infoErr)
	}
	if err == nil && matcher.unsure() {
		err = errUnsure(req, matcher,
			fmt.Sprintf("sessions terminated: %d; the agent will terminate the rest as soon as it's running",
				len(result.Sessions)))
	}
	return result, err
}

// open opens the pinned objects of the agent. It takes the results of rundir.Read.
func (b BreakGlass) open(info rundir.Info, infoErr error) (_ *bpf.Pinned, instance string, err error) {
	if errors.Is(infoErr, os.ErrPermission) && b.RunNamed && b.Instance == "" { // an agent may well run there
		return nil, "", &api.Error{Code: api.CodeUnavailable, Message: infoErr.Error(), Cause: infoErr,
			Hint: denial.Hint("run the command as root")}
	}
	if instance, err = b.instance(info); err != nil {
		return nil, "", err
	}
	pinned, err := bpf.OpenPinned(instance)
	if errors.Is(err, os.ErrNotExist) && info.PID != 0 {
		pinned, err = bpf.OpenPinned(instance, info.PID)
	}
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w (hint: an agent with enforcement: userspace keeps nothing in the kernel, so omit --local)", err)
	}
	if err != nil {
		return nil, "", fmt.Errorf("instance %s: %w", instance, err)
	}
	return pinned, instance, nil
}

// endInKernel ends all sessions, or those that match. The result is valid also with an error.
func endInKernel(pinned *bpf.Pinned, all bool, matcher *localMatcher, began time.Time) (_ api.KillResult, err error) {
	var report bpf.PinnedReport
	if all {
		report, err = pinned.EndAll()
	} else {
		report, err = pinned.End(matcher.match)
	}
	result := localResult(report, time.Since(began))
	result.Verified = err == nil && !matcher.unsure()
	if errors.Is(err, bpf.ErrLeft) {
		err = nil // the result names them
	}
	return result, err
}

// note writes a note for the agent in a process of its own. A process that waits for a disk which does not answer cannot be
// ended. It is left behind, and writes the note when the disk is back.
func (b BreakGlass) note(state string, k localKill) error {
	line, err := json.Marshal(k)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd := exec.Command("/proc/self/exe", append(slices.Clone(b.NoteArgs), state)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(line), &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // it may outlive this command and its terminal
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("write a note for the agent: %w", err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("write a note for the agent: %w: %s", err, strings.TrimSpace(stderr.String()))
		}
		return nil
	case <-time.After(noteTimeout):
		return fmt.Errorf("write a note for the agent: %s didn't respond within %v; "+
			"the note will be written when it does", state, noteTimeout)
	}
}

// NoteLocalKill writes the note that it reads from r to the state directory of an agent. See BreakGlass.NoteArgs.
func NoteLocalKill(state string, r io.Reader) error {
	var k localKill
	if err := json.NewDecoder(r).Decode(&k); err != nil {
		return fmt.Errorf("read the note: %w", err)
	}
	return k.write(state)
}

// errUnsure says that a kill by name or ID may have missed connections.
func errUnsure(req api.KillRequest, m *localMatcher, done string) error {
	if !m.byID {
		return &api.Error{Code: api.CodeUnavailable,
			Message: fmt.Sprintf("session %s may still be live under a newer ID: "+
				"the kernel is missing the earlier IDs of %d sessions, "+
				"because there are too many or the agent is an older version; %s", req.Session, m.extended, done),
			Hint: "select the user with --subject, or terminate all sessions on this host: curfew kill --local --all"}
	}
	return &api.Error{Code: api.CodeUnavailable,
		Message: fmt.Sprintf("%q may have more connections: the kernel is missing the names for %d other sessions, "+
			"because they don't fit or the agent is an older version; %s", req.Subject, m.unnamed, done),
		Hint: "select the user by subject, or terminate all sessions on this host: curfew kill --local --all"}
}

func previewLocal(pinned *bpf.Pinned, req api.KillRequest) (api.KillResult, error) {
	sessions, err := pinned.Sessions()
	result := api.KillResult{DryRun: true}
	matcher := newLocalMatcher(req)
	matched := map[uint64]bpf.PinnedSession{}
	for _, s := range sessions {
		if req.All || matcher.match(s) {
			result.Sessions = append(result.Sessions, s.Label.Session)
			matched[s.Number] = s
		}
	}

	sockets, listErr := pinned.Sockets()
	err = cmp.Or(err, listErr)
	for _, rec := range sockets {
		if s, ok := matched[rec.Number]; ok && rec.Socket.Leg == session.ClientLeg {
			result.Connections = append(result.Connections, localConnection(s, rec, api.OutcomeMatched))
		}
	}

	if err == nil && matcher.unsure() {
		err = errUnsure(req, matcher, fmt.Sprintf("matching sessions: %d", len(result.Sessions)))
	}
	return result, err
}

// localConnection describes a connection by the socket of its client. The kernel does not know its other leg.
func localConnection(s bpf.PinnedSession, client bpf.Record, outcome string) api.KilledConnection {
	return api.KilledConnection{Outcome: outcome,
		Session: s.Label.Session, Subject: s.Label.Subject, User: shownName(s.Label),
		Source: client.Socket.Tuple.Remote, Client: client.Socket}
}

func localResult(r bpf.PinnedReport, took time.Duration) api.KillResult {
	result := api.KillResult{Took: api.Seconds(took), Layers: []string{LayerGate, LayerSweep}, Shut: r.Shut}
	byNumber := map[uint64]bpf.PinnedSession{}
	for _, s := range r.Sessions {
		byNumber[s.Number] = s
		result.Sessions = append(result.Sessions, s.Label.Session)
	}
	add := func(rec bpf.Record, outcome string) {
		if rec.Socket.Leg != session.ClientLeg {
			return // list each connection once
		}
		result.Connections = append(result.Connections, localConnection(byNumber[rec.Number], rec, outcome))
	}
	for _, rec := range r.Destroyed {
		add(rec, api.OutcomeDestroyed)
	}
	result.Destroyed = len(result.Connections)
	// A healthy agent destroys sockets at the same time. They count as gone.
	sockets := 0
	for _, s := range r.Sessions {
		sockets += s.Sockets
	}
	result.Gone = max(0, (sockets-len(r.Left))/2-result.Destroyed)
	for _, rec := range r.Left {
		add(rec, api.OutcomeLeft)
	}
	result.Left = len(r.Left)
	return result
}

const stoppedHint = "a stopped agent has no connections, but its sessions resume when it starts, so kill them then"

func (b BreakGlass) instance(info rundir.Info) (string, error) {
	if b.Instance != "" {
		return b.Instance, nil
	}
	if info.Instance != "" {
		return info.Instance, nil
	}
	if b.RunNamed {
		return "", &api.Error{Code: api.CodeUnavailable,
			Message: fmt.Sprintf("%s isn't the run directory of a running agent", b.Run),
			Hint: "fix --run (the run setting in the agent's configuration), or select the agent with --instance; " +
				stoppedHint}
	}
	names, err := bpf.Instances()
	switch {
	case err != nil:
		return "", err
	case len(names) == 0:
		return "", &api.Error{Code: api.CodeUnavailable, Message: "no agent has pinned anything on this host",
			Hint: "is this the right host? If so, " + stoppedHint}
	case len(names) > 1:
		return "", &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("this host has several agents: %s", strings.Join(names, ", ")),
			Hint:    "choose one with --instance"}
	}
	return names[0], nil
}
