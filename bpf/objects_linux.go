// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/bpf/verifier"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Config configures Load. Only Instance is required.
type Config struct {
	// Instance is the name of this agent on the host: 1 to 64 characters of a-z, 0-9, '-', '_'. Its pins and its cgroup
	// have this name.
	Instance string
	// Sessions is the largest number of sessions with connections. The default is 65,536.
	Sessions uint32
	// Unpinned leaves out the pins. Then everything ends with the process, and "curfew kill --local" does not work. It is for
	// probes and tests.
	Unpinned bool
}

var instanceName = lazy.Regexp(`^[a-z0-9_-]+$`)

// Validate returns an error if c is invalid.
func (c *Config) Validate() error {
	if len(c.Instance) > 64 || !instanceName().MatchString(c.Instance) {
		return fmt.Errorf("instance %q: expected 1 to 64 characters from a-z, 0-9, '-', and '_'", c.Instance)
	}
	return nil
}

// Objects are the loaded maps and programs of an instance. Only Sweep and List are safe for concurrent use.
type Objects struct {
	walker
	maps  curfewMaps
	progs curfewPrograms
	gate  []link.Link
	pins  *pinDir // nil if unpinned

	sweepErr error // why the sweep program did not load

	lastWanted session.Instant // when SweepWanted last returned true
}

// Load loads and pins the maps and programs. It needs Capabilities.
//
// If an agent of the same name was killed, Load first ends its processes and connections. It fails if any of them survives,
// or if such an agent is running (ErrRunning).
func Load(cfg Config) (_ *Objects, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	o := &Objects{}
	defer func() {
		if err != nil {
			_ = o.Unpin() // err is more important
		}
	}()
	if !cfg.Unpinned {
		if o.pins, err = takePinDir(cfg.Instance); err != nil {
			return nil, err
		}
		if err := o.pins.recoverStale(); err != nil {
			return nil, fmt.Errorf("close the connections of a killed agent: %w", err)
		}
	}
	if err := o.load(cfg, nil); err != nil {
		return nil, hint("load programs", err)
	}
	if err := o.attachIterators(); err != nil {
		return nil, hint("attach iterators", err)
	}
	if o.pins != nil {
		err = o.pin()
	}
	return o, err
}

func (o *Objects) load(cfg Config, options *ebpf.CollectionOptions) error {
	spec, err := loadCurfew()
	if err != nil {
		return err
	}
	if cfg.Sessions != 0 {
		spec.Maps["sessions"].MaxEntries = cfg.Sessions
	}
	var all struct {
		curfewMaps
		curfewPrograms
	}
	if o.sweepErr = spec.LoadAndAssign(&all, options); o.sweepErr == nil {
		o.maps, o.progs = all.curfewMaps, all.curfewPrograms
		return nil
	}
	// Try without the sweep program, which needs bpf_sock_destroy (kernel 6.5).
	var rest struct {
		curfewMaps
		GateIngress *ebpf.Program `ebpf:"gate_ingress"`
		GateEgress  *ebpf.Program `ebpf:"gate_egress"`
		Mark        *ebpf.Program `ebpf:"mark"`
		Requests    *ebpf.Program `ebpf:"requests"`
		List        *ebpf.Program `ebpf:"list"`
	}
	if err := spec.LoadAndAssign(&rest, options); err != nil {
		return err
	}
	o.maps = rest.curfewMaps
	o.progs = curfewPrograms{GateIngress: rest.GateIngress, GateEgress: rest.GateEgress, Mark: rest.Mark, Requests: rest.Requests, List: rest.List}
	return nil
}

func (o *Objects) attachIterators() (err error) {
	if o.progs.Sweep != nil {
		if o.sweep, err = link.AttachIter(link.IterOptions{Program: o.progs.Sweep}); err != nil {
			return err
		}
	}
	o.list, err = link.AttachIter(link.IterOptions{Program: o.progs.List})
	return err
}

func (o *Objects) pin() error {
	all := map[string]interface{ Pin(path string) error }{
		"sessions": o.maps.Sessions, "socks": o.maps.Socks, "cutoff": o.maps.Cutoff,
		"gate_stats": o.maps.GateStats, "list": o.list,
	}
	if o.sweep != nil {
		all["sweep"] = o.sweep
	}
	for name, p := range all {
		if err := p.Pin(filepath.Join(o.pins.path, name)); err != nil {
			return hint("pin "+name, err)
		}
	}
	return nil
}

// gateProgram is a program that is attached to the gated cgroup.
type gateProgram struct {
	name   string
	prog   *ebpf.Program
	attach ebpf.AttachType
}

func (o *Objects) gatePrograms() []gateProgram {
	return []gateProgram{
		{"gate_ingress", o.progs.GateIngress, ebpf.AttachCGroupInetIngress},
		{"gate_egress", o.progs.GateEgress, ebpf.AttachCGroupInetEgress},
		{"mark", o.progs.Mark, ebpf.AttachCGroupInetSockCreate},
		{"requests", o.progs.Requests, ebpf.AttachCGroupSetsockopt},
	}
}

// AttachGate attaches the gate to the cgroup dir. It sees every socket that a process in the cgroup creates from now on.
func (o *Objects) AttachGate(dir string) error {
	for _, p := range o.gatePrograms() {
		l, err := link.AttachCgroup(link.CgroupOptions{Path: dir, Attach: p.attach, Program: p.prog})
		if err != nil {
			return hintAttach("attach "+p.name, err)
		}
		o.gate = append(o.gate, l)
		if o.pins == nil {
			continue
		}
		if err := l.Pin(filepath.Join(o.pins.path, p.name)); err != nil {
			return hint("pin "+p.name, err)
		}
	}
	return nil
}

// SweepError returns nil if sweeps use bpf_sock_destroy (kernel 6.5). Otherwise it returns why they cannot.
func (o *Objects) SweepError() error {
	if refusal := verifier.Explain(o.sweepErr); refusal != nil {
		return refusal
	}
	return o.sweepErr
}

// DeleteSessions deletes all sessions from the kernel, so that the gate drops all payload of tagged sockets. Call it when
// the gated cgroup has no process.
func (o *Objects) DeleteSessions() error {
	var number uint64
	for {
		err := o.maps.Sessions.NextKey(nil, &number)
		if errors.Is(err, ebpf.ErrKeyNotExist) {
			return nil
		}
		if err == nil {
			err = o.maps.Sessions.Delete(&number)
		}
		if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) { // it was deleted meanwhile
			return fmt.Errorf("delete sessions: %w", err)
		}
	}
}

// Close releases the descriptors. The pinned objects stay, and so does the gate.
func (o *Objects) Close() error {
	var errs []error
	for _, l := range o.gate {
		errs = append(errs, l.Close())
	}
	if o.list != nil {
		errs = append(errs, o.list.Close())
	}
	if o.sweep != nil {
		errs = append(errs, o.sweep.Close())
	}
	errs = append(errs, o.progs.Close(), o.maps.Close())
	if o.pins != nil {
		errs = append(errs, o.pins.unlock())
	}
	return errors.Join(errs...)
}

// Unpin removes the pins and closes everything. Destroy all tagged sockets first, because the gate ends too.
func (o *Objects) Unpin() error {
	var err error
	if o.pins != nil {
		err = o.pins.remove()
	}
	return errors.Join(err, o.Close())
}
