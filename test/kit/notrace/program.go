// SPDX-License-Identifier: Apache-2.0

//go:build linux

package notrace

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// loadAttr is the start of the kernel's union bpf_attr, as BPF_PROG_LOAD uses it.
type loadAttr struct {
	ProgramType      uint32
	InstructionCount uint32
	Instructions     uint64 // an address
	_                [52]byte
	AttachType       uint32
}

// inspect returns why a call of BPF_PROG_LOAD must be refused, or nil.
func inspect(call notification) error {
	attr, err := readAttr(call)
	if err != nil {
		return fmt.Errorf("cannot read its type: %w", err)
	}

	if tracesHost(attr.ProgramType, attr.AttachType) && !isFeatureProbe(call.pid, attr) {
		return fmt.Errorf("the type %v can trace the whole host", ebpf.ProgramType(attr.ProgramType))
	}
	return nil
}

func tracesHost(programType, attachType uint32) bool {
	switch programType {
	case unix.BPF_PROG_TYPE_KPROBE, unix.BPF_PROG_TYPE_TRACEPOINT, unix.BPF_PROG_TYPE_PERF_EVENT, unix.BPF_PROG_TYPE_LSM,
		unix.BPF_PROG_TYPE_RAW_TRACEPOINT, unix.BPF_PROG_TYPE_RAW_TRACEPOINT_WRITABLE:
		return true
	case unix.BPF_PROG_TYPE_TRACING:
		// An iterator, such as the agent's sweep, hooks nothing and only runs while its owner reads from it.
		return attachType != unix.BPF_TRACE_ITER
	default:
		return false
	}
}

// isFeatureProbe recognizes the kprobe that cilium/ebpf loads, and never attaches, to look for bpf_probe_read_kernel.
// If that were refused, the library would rewrite the agent's programs for an older kernel.
func isFeatureProbe(pid uint32, attr loadAttr) bool {
	probe := asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R10),
		asm.Add.Imm(asm.R1, -8),
		asm.Mov.Imm(asm.R2, 8),
		asm.Mov.Imm(asm.R3, 0),
		asm.FnProbeReadKernel.Call(),
		asm.Return(),
	}
	if attr.ProgramType != unix.BPF_PROG_TYPE_KPROBE || int(attr.InstructionCount) != len(probe) {
		return false
	}

	var want bytes.Buffer
	if probe.Marshal(&want, binary.LittleEndian) != nil {
		return false
	}
	got := make([]byte, want.Len())
	return readMemory(pid, attr.Instructions, got) == nil && bytes.Equal(got, want.Bytes())
}

func readAttr(call notification) (attr loadAttr, err error) {
	raw := make([]byte, binary.Size(attr))

	// The kernel takes the fields beyond the caller's size as zero.
	address, size := call.args[1], min(uint32(call.args[2]), uint32(len(raw)))
	if err := readMemory(call.pid, address, raw[:size]); err != nil {
		return attr, err
	}

	_, err = binary.Decode(raw, binary.NativeEndian, &attr)
	return attr, err
}

func readMemory(pid uint32, address uint64, into []byte) error {
	if len(into) == 0 {
		return nil
	}

	local := unix.Iovec{Base: &into[0]}
	local.SetLen(len(into))
	remote := unix.RemoteIovec{Base: uintptr(address), Len: len(into)}

	n, err := unix.ProcessVMReadv(int(pid), []unix.Iovec{local}, []unix.RemoteIovec{remote}, 0)
	if err == nil && n < len(into) {
		return unix.EFAULT
	}
	return err
}
