// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Pinned gives access to an instance through its pins. It works while the processes of the agent hang, are stopped, dead or
// compromised. The proxy process cannot revive a session that Pinned has ended. Not safe for concurrent use, but safe
// beside a running agent.
type Pinned struct {
	walker
	instance string
	maps     curfewMaps
	cgroupID uint64 // of the gate; 0 if it was never attached
}

// PinnedSession is a session in the kernel.
type PinnedSession struct {
	Number   uint64
	Label    Label
	Deadline session.Instant
	Sockets  int // two to a connection
}

// PinnedReport is the result of ending sessions through Pinned.
type PinnedReport struct {
	Sessions  []PinnedSession // the ended sessions
	Shut      session.Instant // when the gate was shut for all of them; zero after an error
	Destroyed []Record        // the destroyed sockets, also those of sessions that had ended before
	Left      []Record        // sockets that survived; the gate is shut for them
}

// Instances lists the names of the instances that have pins on this host.
func Instances() ([]string, error) {
	root, err := bpffs.Find()
	if err != nil {
		return nil, hint("find pins", err)
	}
	entries, err := os.ReadDir(filepath.Join(root, "curfew"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, hint("read pin directory", err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// OpenPinned opens an instance. It returns os.ErrNotExist if there is none with this name. It refuses a directory that other
// users than root can write to. An agent that was started by `ip netns exec` may have its pins in a mount namespace of its
// own. Then the ID of one of its processes must be given.
func OpenPinned(instance string, pids ...int) (*Pinned, error) {
	if err := (&Config{Instance: instance}).Validate(); err != nil {
		return nil, err
	}
	root, err := bpffs.Find(pids...)
	if err != nil {
		return nil, hint("find pins", err)
	}
	path := filepath.Join(root, "curfew", instance)
	dir, err := os.Open(path)
	if err != nil {
		return nil, hint("open pin directory", err)
	}
	defer dir.Close()
	if err := (&pinDir{path: path, lock: dir}).verify(); err != nil {
		return nil, err
	}
	return openPinnedDir(path, instance)
}

func openPinnedDir(path, instance string) (_ *Pinned, err error) {
	p := &Pinned{instance: instance}
	defer func() {
		if err != nil {
			_ = p.Close() // err is more important
		}
	}()
	for name, m := range map[string]**ebpf.Map{
		"sessions": &p.maps.Sessions, "cutoff": &p.maps.Cutoff, "gate_stats": &p.maps.GateStats,
	} {
		if *m, err = ebpf.LoadPinnedMap(filepath.Join(path, name), nil); err != nil {
			return nil, hint("open pinned map "+name, err)
		}
	}
	if p.list, err = loadPinnedIter(filepath.Join(path, "list")); err != nil {
		return nil, err
	}
	p.sweep, err = loadPinnedIter(filepath.Join(path, "sweep"))
	if err != nil && !errors.Is(err, os.ErrNotExist) { // missing before kernel 6.5
		return nil, err
	}
	p.cgroupID, err = gatedCgroup(filepath.Join(path, "gate_egress"))
	return p, err
}

func loadPinnedIter(path string) (*link.Iter, error) {
	it, err := bpffs.LoadIter(path)
	return it, hint("open pinned iterator", err)
}

// gatedCgroup returns the ID of the cgroup that a pinned link of the gate is attached to, or 0 if there is no link.
func gatedCgroup(path string) (uint64, error) {
	l, err := link.LoadPinnedLink(path, nil)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, hint("open pinned gate", err)
	}
	defer l.Close() // the pin stays
	info, err := l.Info()
	if err != nil {
		return 0, hint("pinned gate", err)
	}
	if c := info.Cgroup(); c != nil {
		return c.CgroupId, nil
	}
	return 0, nil
}

// Close releases the descriptors. The pins stay.
func (p *Pinned) Close() error {
	var errs []error
	for _, it := range []*link.Iter{p.sweep, p.list} {
		if it != nil {
			errs = append(errs, it.Close())
		}
	}
	return errors.Join(append(errs, p.maps.Close())...)
}

// Sessions returns the sessions that have or had connections on this host.
func (p *Pinned) Sessions() ([]PinnedSession, error) {
	spaces, err := p.scope()
	if err != nil {
		return nil, err
	}
	defer spaces.close()
	return p.sessions(spaces)
}

// Sockets returns the tagged sockets in every network namespace of the instance's processes, also those of sessions that
// have ended.
func (p *Pinned) Sockets() ([]Record, error) {
	spaces, err := p.scope()
	if err != nil {
		return nil, err
	}
	defer spaces.close()

	var all []Record
	err = spaces.each(func() error {
		found, err := p.List()
		all = append(all, found...)
		return err
	})
	return all, err
}

func (p *Pinned) sessions(spaces namespaces) ([]PinnedSession, error) {
	sockets := map[uint64]int{}
	err := spaces.each(func() error {
		return p.pass(p.list, func(r *curfewRecord) { sockets[r.Number]++ })
	})
	if err != nil {
		return nil, err
	}
	var (
		out    []PinnedSession
		number uint64
		s      curfewSession
	)
	it := p.maps.Sessions.Iterate()
	for it.Next(&number, &s) {
		subject, names, _ := bytes.Cut(s.Label.Subject[:], []byte{0})
		out = append(out, PinnedSession{
			Number:   number,
			Label:    Label{Session: s.Label.SessionId, Subject: string(subject), Names: string(bytes.TrimRight(names, "\x00"))},
			Deadline: session.Instant(s.DeadlineBootNs),
			Sockets:  sockets[number],
		})
	}
	if err := it.Err(); err != nil {
		return nil, fmt.Errorf("walk sessions: %w", err)
	}
	return out, nil
}

// scope returns the network namespaces in which the instance can have sockets. The caller must close them.
func (p *Pinned) scope() (namespaces, error) {
	dir, err := cgroupDir(p.cgroupID)
	if err != nil {
		return nil, err
	}
	return namespacesOf(dir)
}

// Freeze stops the processes in the instance's cgroup until thaw is called, so that a compromised proxy process cannot
// interfere. If that fails, the processes go on.
func (p *Pinned) Freeze() (thaw func()) {
	dir, err := cgroupDir(p.cgroupID)
	if err != nil || dir == "" {
		return func() {}
	}
	return freeze(dir)
}

// End ends the sessions for which match returns true. It destroys their sockets in every network namespace of the instance's
// processes, and checks that none is left. The report is valid also with an error.
func (p *Pinned) End(match func(PinnedSession) bool) (r PinnedReport, err error) {
	spaces, err := p.scope()
	if err != nil {
		return r, err
	}
	defer spaces.close()
	all, err := p.sessions(spaces)
	if err != nil {
		return r, err
	}
	for _, s := range all {
		if !match(s) {
			continue
		}
		if err := p.maps.Sessions.Delete(&s.Number); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return r, fmt.Errorf("terminate session %d: %w", s.Number, err)
		}
		r.Sessions = append(r.Sessions, s)
	}
	r.Shut = Now()
	return r, p.destroyEnded(spaces, &r)
}

// EndAll ends every connection of the instance, and kills the processes in its cgroup. A healthy agent then starts a new
// proxy process. EndAll also works against a compromised proxy process, which can only falsify the report.
func (p *Pinned) EndAll() (PinnedReport, error) {
	now, zero := uint64(Now()), uint32(0)
	shutErr := p.maps.Cutoff.Update(&zero, &now, ebpf.UpdateAny)
	shut := Now()
	r, _ := p.End(func(PinnedSession) bool { return true }) // EndCgroup ends the rest
	if _, err := EndCgroup(p.cgroupID); err != nil && !errors.Is(err, ErrStuck) {
		return r, errors.Join(shutErr, err)
	}
	if shutErr != nil {
		shut = Now()
	}
	r.Shut, r.Left = shut, nil
	return r, nil
}

// ErrLeft means that sockets of ended sessions survive. The gate is shut for them, and the agent tries again each second.
var ErrLeft = errors.New("some sockets of terminated sessions remain")

func (p *Pinned) destroyEnded(spaces namespaces, r *PinnedReport) error {
	if err := spaces.each(func() error { return p.destroyHere(r) }); err != nil {
		return err
	}
	if len(r.Left) > 0 {
		return fmt.Errorf("%d: %w", len(r.Left), ErrLeft)
	}
	return nil
}

// sweepIgnoringHolds is Sweep, and also destroys the sockets that the proxy process holds.
func (p *Pinned) sweepIgnoringHolds() ([]Record, error) {
	swept, err := p.Sweep()
	if err != nil {
		return swept, err
	}
	held, err := p.destroyListed(func(r *curfewRecord) bool { return r.Held != 0 })
	return append(swept, held...), err
}

// destroyHere is destroyEnded for the network namespace of the calling thread. After a sweep, sockets of ended sessions may
// exist because a deadline has passed since. So only sockets that survive two sweeps count as left.
func (p *Pinned) destroyHere(r *PinnedReport) error {
	var suspects map[uint64]bool // by cookie
	for {
		done, err := p.sweepIgnoringHolds()
		r.Destroyed = append(r.Destroyed, done...)
		if err != nil {
			return err
		}
		left, err := p.collect(p.list, func(rec *curfewRecord) bool {
			return Verdict(rec.Verdict).doomed() && (suspects == nil || suspects[rec.Cookie])
		})
		if err != nil {
			return err
		}
		if suspects != nil || len(left) == 0 {
			r.Left = append(r.Left, left...)
			return nil
		}
		suspects = make(map[uint64]bool, len(left))
		for i := range left {
			suspects[left[i].Socket.Cookie] = true
		}
	}
}
