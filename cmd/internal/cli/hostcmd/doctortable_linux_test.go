// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent"
)

func TestDoctorGroupsIdenticalResultsButNoFailures(t *testing.T) {
	const unchecked = "TLS, but the server's certificate isn't checked"

	list := []agent.Finding{{Name: "gate", OK: true}}
	want := []agent.Finding{
		list[0],
		{Name: "upstream of s0, s1 and 493 more", OK: true, Detail: "10.0.0.1:5000 and others"},
		{Name: "encryption s0, s1 and 495 more", OK: true, Detail: unchecked, Hint: "add upstream_tls"},
	}
	for i := range 500 {
		upstream := agent.Finding{Name: fmt.Sprint("upstream of s", i), OK: true, Detail: fmt.Sprint("10.0.0.1:", 5000+i)}
		if i%100 == 50 {
			upstream = agent.Finding{Name: upstream.Name, Detail: "connection refused", Hint: "start it"}
			want = append(want, upstream)
		}

		encryption := agent.Finding{Name: fmt.Sprint("encryption s", i), OK: true, Detail: unchecked, Hint: "add upstream_tls"}
		if i >= 500-maxUngrouped {
			encryption.Detail = "unencrypted"
			want = append(want, encryption)
		}
		list = append(list, upstream, encryption)
	}

	if got := groupFindings(list); !slices.Equal(got, want) {
		t.Errorf("got %d rows:\n%+v\nwant:\n%+v", len(got), got, want)
	}
}
