// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestRefusedProgramIsExplained(t *testing.T) {
	kit.Need(t, kit.BPF)
	_, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.CGroupSKB,
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R2, 4711), asm.Return()}}) // it sets no result
	if err == nil {
		t.Fatal("the kernel takes a wrong program")
	}

	err = hint("load programs", err)
	row := newProbeItem("gate", "", err, "requires Linux 5.19")
	for _, text := range []string{err.Error(), row.Detail + row.Hint} {
		for _, want := range []string{"rejected a BPF program", "r2 = 4711", "R0 !read_ok", "is new enough"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing in: %s", want, text)
			}
		}
	}
}
