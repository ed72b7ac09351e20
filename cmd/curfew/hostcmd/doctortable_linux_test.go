// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func TestDoctorGroupsIdenticalResultsButNoProblems(t *testing.T) {
	list := []agent.Finding{{Name: "gate", OK: true}}
	var notes []agent.Finding
	for i := range 12 {
		name, address := fmt.Sprint("s", i), fmt.Sprint("10.0.0.1:", 5000+i)
		upstream := agent.Finding{Name: "upstream of " + name, OK: true, Detail: address}
		encryption := agent.Finding{Name: "encryption " + name, OK: true, Detail: "unencrypted", Hint: "turn on TLS"}
		direct := agent.Finding{Name: "direct connections to " + name, OK: true, Detail: "none"}
		if i%3 == 2 {
			upstream = agent.Finding{Name: upstream.Name, Detail: "refused", Hint: "start it"}
			direct = agent.Finding{Name: direct.Name, OK: true, Detail: "1 from 10.0.0.9", Hint: "block it"}
		}
		if i >= 12-maxUngrouped {
			encryption = agent.Finding{Name: encryption.Name, OK: true, Detail: "TLS"}
		}

		list = append(list, upstream, encryption)
		notes = append(notes, direct)
	}

	var out strings.Builder
	a := &app{App: &cli.App{Out: &out}}
	if err := a.printFindings(list, nil, notes); err != nil {
		t.Fatal(err)
	}

	const want = `WHAT                                      WORKS  DETAIL                            HINT
gate                                      yes    -                                 -
upstream of s0, s1, and 6 more            yes    10.0.0.1:5000 (addresses differ)  -
encryption s0, s1, and 7 more             yes    unencrypted                       turn on TLS
upstream of s2                            NO     refused                           start it
upstream of s5                            NO     refused                           start it
upstream of s8                            NO     refused                           start it
encryption s9                             yes    TLS                               -
encryption s10                            yes    TLS                               -
upstream of s11                           NO     refused                           start it
encryption s11                            yes    TLS                               -
direct connections to s0, s1, and 6 more  note   none                              -
direct connections to s2                  note   1 from 10.0.0.9                   block it
direct connections to s5                  note   1 from 10.0.0.9                   block it
direct connections to s8                  note   1 from 10.0.0.9                   block it
direct connections to s11                 note   1 from 10.0.0.9                   block it

encryption s0, s1, and 7 more:
  s0, s1, s2, s3, s4, s5, s6, s7, s8
`
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &out, want)
	}
}
