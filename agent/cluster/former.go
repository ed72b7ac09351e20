// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bufio"
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// No order reaches a former member, so all members warn of it until an authority notes that it has stopped. An operator
// can say so, or the node itself. Members refuse its links, so it reports on the connection that new nodes use.
// A node that has left statements behind does not count as stopped.

const (
	// stopReport begins a report, and is the answer. No request to join begins with "S". The signed data of a report are
	// this text, and then the node's Sessions.Leftovers.
	stopReport    = "Stopped serving\n"
	maxStopReport = 256 << 10 // bytes

	// stopReportWait is how long a removal waits for the report. The node first tries to stop its statements.
	stopReportWait = askTimeout + session.CancelTimeout

	// The pause between attempts to report doubles.
	firstReportPause = 50 * time.Millisecond
	lastReportPause  = 10 * time.Minute
)

// RemovedMayServe returns the names of the former members that may still serve users. A nil Node has none.
func (n *Node) RemovedMayServe() (names []string) {
	if n == nil {
		return nil
	}
	for _, r := range n.cfg.Identity.MayServe() {
		if roster.ID(r.Node) != n.self() {
			names = append(names, r.Name)
		}
	}
	return slices.Compact(names)
}

// mayServe returns the former members with a name or an ID that may still serve.
func (n *Node) mayServe(text string) []pki.Removal {
	isOther := func(r pki.Removal) bool { return !isCalled(r.Node, r.Name, text) }
	return slices.DeleteFunc(slices.Clone(n.cfg.Identity.MayServe()), isOther)
}

// warningAbout is mayServe for exactly one ID. A name can look like an ID.
func (n *Node) warningAbout(id roster.ID) (_ pki.Removal, warns bool) {
	for _, r := range n.cfg.Identity.MayServe() {
		if roster.ID(r.Node) == id {
			return r, true
		}
	}
	return pki.Removal{}, false
}

// confirmStopped ends the warnings about the former members with a name or an ID.
func (n *Node) confirmStopped(ctx context.Context, text string) error {
	list := n.mayServe(text)
	if len(list) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: "there is no warning about a removed node named " + text,
			Hint: "list the warnings with: curfew status"}
	}

	for _, r := range list {
		if err := n.noteStopped(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) noteStopped(ctx context.Context, r pki.Removal) error {
	note, err := n.cfg.Identity.AddNote(pki.NoteStopped, r.Node, r.Name)
	if note != nil { // a member that misses it warns until the next comparison
		n.confirm.Send(ctx, 0, n.removalsOf(roster.ID(r.Node)))
	}
	return err
}

// awaitStopReport gives a node that was just removed a moment to report, here or at another authority.
func (n *Node) awaitStopReport(ctx context.Context, id roster.ID) {
	ctx, cancel := context.WithTimeout(ctx, stopReportWait)
	defer cancel()

	for ; ctx.Err() == nil; wait.For(ctx, firstReportPause/5) {
		_, warns := n.warningAbout(id)
		if !warns || n.parts.HasLeftovers(n.standing.LastKnownStateOf(id).Leftovers) {
			return
		}
	}
}

// notePassed ends the warning about a removed node that cannot keep its promise to catch up. Call it when all members
// have confirmed the removal. The node may have returned before that, unseen by this one, so the witnesses decide.
func (n *Node) notePassed(ctx context.Context, id roster.ID) {
	r, warns := n.warningAbout(id)
	word := n.standing.LastKnownStateOf(id)
	if !warns || !word.Facts.Passable || !word.StopsIfRemoved || n.parts.HasLeftovers(word.Leftovers) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	if n.confirm.PassesOver(ctx, id) {
		_ = n.noteStopped(ctx, r) // at worst the warning stays
	}
}

// reportStops tells an authority when this node, or an earlier ID of it, serves nobody. It runs until ctx is done.
func (n *Node) reportStops(ctx context.Context) error {
	pause := firstReportPause
	for {
		changed := n.cfg.Identity.Changed()
		var reported bool
		if n.refusesAll() != nil {
			reported = n.cfg.Table.Connections() == 0 && n.sendStopReport(ctx)
		} else {
			reported = n.reportEarlierIDs(ctx)
		}

		var again <-chan time.Time
		if !reported {
			again = time.After(pause)
			pause = min(2*pause, lastReportPause)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			pause = firstReportPause
		case <-again:
		}
	}
}

// reportEarlierIDs is for a node that has joined again. It reports whether nothing is left to do.
func (n *Node) reportEarlierIDs(ctx context.Context) bool {
	for _, r := range n.cfg.Identity.MayServe() {
		proof := n.cfg.Identity.ProofOfRetirement(r.Node)
		if proof == nil {
			continue
		}

		var err error
		if n.cfg.Identity.Status().Authority {
			_, err = n.answerStopped(ctx, n.self(), proof)
		} else {
			_, err = n.askAuthority(ctx, askStopped, proof)
		}
		if err != nil {
			return false
		}
	}
	return true
}

// answerStopped answers askStopped. The word of a member is not enough, because it may be stolen.
func (n *Node) answerStopped(ctx context.Context, from roster.ID, proof []byte) ([]byte, error) {
	id, err := pki.RetiredID(proof)
	if err != nil {
		return nil, err
	}
	return nil, n.believeStopped(ctx, from, roster.ID(id))
}

// believeStopped ends the warning about a former member that has signed that it serves nobody.
func (n *Node) believeStopped(ctx context.Context, from, id roster.ID) error {
	r, warns := n.warningAbout(id)
	if !warns {
		return nil
	}

	if err := n.noteStopped(ctx, r); err != nil {
		return err
	}
	n.cfg.Recorder.ClusterChanged(api.Caller{},
		fmt.Sprintf("removed node %s isn't serving anyone, according to %s", r.Name, n.members.NameOf(from)))
	return nil
}

// sendStopReport reports whether an authority counts this node as stopped.
func (n *Node) sendStopReport(ctx context.Context) bool {
	if n.cfg.Carrier != nil {
		return true // only the mesh has connections for nodes that are no members
	}
	if _, err := n.cfg.Identity.AcceptRemovals([]byte("[]")); err != nil {
		return false // the removal is not on the disk, so this node could serve after a restart
	}
	signed, err := n.cfg.Identity.SignStatement(append([]byte(stopReport), n.parts.Leftovers()...))
	if err != nil {
		return false
	}
	body, _ := json.Marshal(signed) // bytes: never fails
	report := append([]byte(stopReport), body...)

	authorities := n.members.Select(func(m roster.Member) bool {
		return m.ID != n.self() && (!m.HasMeta() || m.Meta().Authority)
	})
	deliver := func(ctx context.Context, m roster.Member) (fanout.Nothing, error) {
		return fanout.Nothing{}, deliverStopReport(ctx, m.Addr, report)
	}

	taken := false
	for r := range fanout.Each(ctx, authorities, deliver) {
		taken = taken || r.Err == nil
	}
	return taken
}

func deliverStopReport(ctx context.Context, addr string, report []byte) error {
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()

	// Any receiver will do: the report is no secret, and a forged answer only lets the warning stay.
	conn, err := dialJoin(ctx, addr, func([]*x509.Certificate) error { return nil })
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // at the latest when this function returns

	if _, err := conn.Write(report); err != nil {
		return err
	}
	answer, err := io.ReadAll(io.LimitReader(conn, int64(len(stopReport))))
	if string(answer) != stopReport {
		return errors.Join(errors.New("the report was refused"), err)
	}
	return nil
}

// peekedConn is the connection of a node that wants to join, or to report its stop.
type peekedConn struct {
	io.WriteCloser
	*bufio.Reader
}

func (c peekedConn) isStopReport() bool {
	first, err := c.Peek(1)
	return err == nil && first[0] == stopReport[0]
}

// takeStopReport answers only a report that a removed node has signed.
func (n *Node) takeStopReport(ctx context.Context, conn peekedConn) {
	defer conn.Close()

	var signed pki.Statement
	_, _ = conn.Discard(len(stopReport)) // the next read fails, too
	if json.NewDecoder(io.LimitReader(conn, maxStopReport)).Decode(&signed) != nil {
		return
	}
	author, err := n.cfg.Identity.Author(signed)
	id := roster.ID(author)
	leftovers, isReport := bytes.CutPrefix(signed.Data, []byte(stopReport))
	if err != nil || !isReport || !n.members.IsRemoved(id) || !n.cfg.Identity.Status().Authority {
		return
	}

	if _, warns := n.warningAbout(id); warns && n.parts.HasLeftovers(leftovers) {
		n.standing.NoteLastKnownState(id, leftovers)
		return // the node reports again
	}
	if n.believeStopped(ctx, id, id) == nil {
		_, _ = io.WriteString(conn, stopReport) // or the node reports again
	}
}

// LeftoversOfRemoved is like Leftovers for the former members with a name or an ID. An empty text stands for all of
// them. A nil Node has none.
func (n *Node) LeftoversOfRemoved(text string) map[string][]byte {
	if n == nil {
		return nil
	}

	all := map[string][]byte{}
	for _, r := range n.cfg.Identity.MayServe() {
		isMeant := text == "" || isCalled(r.Node, r.Name, text)
		isRecent := n.cfg.Clock.Wall().Sub(time.Unix(r.At, 0)) < standing.KeepLastKnownState
		leftovers := n.standing.LastKnownStateOf(roster.ID(r.Node)).Leftovers
		if isMeant && isRecent && len(leftovers) > 0 {
			all[r.Name] = append(all[r.Name], leftovers...)
		}
	}
	return all
}
