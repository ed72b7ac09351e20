// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
)

// An upgrade keeps the maps of an instance, and replaces its programs. No packet passes unchecked meanwhile.

// ErrOtherMaps means that the maps of a running instance do not fit this version.
var ErrOtherMaps = errors.New("the BPF maps have changed")

// Lock returns the open directory that has the lock of the instance, for Resume. It is nil without pins.
func (o *Objects) Lock() *os.File {
	if o.pins == nil {
		return nil
	}
	return o.pins.lock
}

// CheckResume returns an error if the programs of this version do not load with the maps of a running instance. It
// changes nothing.
func CheckResume(cfg Config) error {
	o := &Objects{}
	_, err := o.loadWithPinnedMaps(cfg)
	return errors.Join(err, o.Close())
}

// Resume takes over the instance that this process has had before it executed its program anew. Lock is the result of
// Objects.Lock. After an error the gate is still attached, with old or new programs.
func Resume(cfg Config, lock *os.File) (*Objects, error) {
	o := &Objects{}
	path, err := o.loadWithPinnedMaps(cfg)
	if err == nil {
		o.pins = &pinDir{path: path, lock: lock}
		err = errors.Join(o.updateGate(), o.replaceIterators())
	}
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	return o, nil
}

// loadWithPinnedMaps returns the directory of the pins.
func (o *Objects) loadWithPinnedMaps(cfg Config) (path string, err error) {
	if err := cfg.Validate(); err != nil {
		return "", err
	}
	root, err := bpffs.Find()
	if err != nil {
		return "", err
	}
	path = filepath.Join(root, "curfew", cfg.Instance)
	pinned := map[string]*ebpf.Map{}
	for _, name := range []string{"sessions", "socks", "cutoff", "gate_stats"} {
		m, err := ebpf.LoadPinnedMap(filepath.Join(path, name), nil)
		if err != nil {
			return "", hint("open pinned map "+name, err)
		}
		defer m.Close() // the programs have their own
		pinned[name] = m
	}
	if err := o.load(cfg, &ebpf.CollectionOptions{MapReplacements: pinned}); errors.Is(err, ebpf.ErrMapIncompatible) {
		return "", fmt.Errorf("%w: %w", ErrOtherMaps, err)
	} else if err != nil {
		return "", hint("load programs with the running agent's maps", err)
	}
	return path, hint("attach iterators", o.attachIterators())
}

func (o *Objects) updateGate() error {
	for _, p := range o.gatePrograms() {
		l, err := link.LoadPinnedLink(filepath.Join(o.pins.path, p.name), nil)
		if err != nil {
			return hint("open pinned link "+p.name, err)
		}
		o.gate = append(o.gate, l)
		if err := l.Update(p.prog); err != nil {
			return hint("replace "+p.name, err)
		}
	}
	return nil
}

// replaceIterators pins the new iterators, so that "curfew kill --local" always finds one.
func (o *Objects) replaceIterators() error {
	for name, iterator := range map[string]*link.Iter{"list": o.list, "sweep": o.sweep} {
		if iterator == nil {
			continue
		}
		path := filepath.Join(o.pins.path, name)
		_ = os.Remove(path + "_new") // of an attempt that has failed
		if err := iterator.Pin(path + "_new"); err != nil {
			return hint("pin "+name, err)
		}
		if err := os.Rename(path+"_new", path); err != nil {
			return fmt.Errorf("pin %s: %w", name, err)
		}
	}
	return nil
}

// CgroupOf returns the directory of the cgroup that CreateCgroup has made in this process.
func CgroupOf(instance string) (string, error) {
	own, err := ownCgroup()
	return filepath.Join(own, "curfew-"+instance), err
}
