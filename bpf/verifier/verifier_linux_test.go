// SPDX-License-Identifier: Apache-2.0

package verifier

import (
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

func TestHintNamesTheCause(t *testing.T) {
	const probe = "unknown func bpf_probe_read_kernel#113"

	for _, tc := range []struct {
		host       host
		line, want string
	}{
		{host{"7.2.12+deb13-cloud-amd64", true, ""}, "R1 has unknown scalar value", hintNewKernel},
		{host{"5.19.0", true, ""}, "R1 has unknown scalar value", hintNewKernel},
		{host{"5.15.0-91-generic", true, ""}, "invalid func unknown#187", hintOldKernel},
		{host{"6.1.0", false, ""}, probe, HintDenied()},
		{host{"6.12.0", true, "none integrity [confidentiality]"}, probe, hintLockdown},
		{host{"6.12.0", true, "none [integrity] confidentiality"}, probe, hintNewKernel},
		{host{"6.12.0", true, ""}, probe, hintLockdown},
	} {
		if got := tc.host.hintFor(&ebpf.VerifierError{Cause: unix.EACCES, Log: []string{tc.line}}); got != tc.want {
			t.Errorf("%+v: %q, want %q", tc.host, got, tc.want)
		}
	}
}

// A kernel without a type of program fails before its verifier runs.
func TestOtherErrorsAreNoRefusal(t *testing.T) {
	for _, err := range []error{nil, unix.EPERM, &ebpf.VerifierError{Cause: unix.EINVAL}} {
		if refusal := Explain(err); refusal != nil {
			t.Errorf("%v: %v", err, refusal)
		}
	}
}
