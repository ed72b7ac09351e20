// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "curfew" { // a script runs this program under that name
		kit.IsolateOrSkip()
	}
	testscript.Main(m, map[string]func(){
		"curfew": func() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) },
	})
}

// TestScripts runs testdata/script/*.txtar: each with a control server of its own, whose agent
// is made up. The scripts say what it does:
//
//	agent off       nobody answers on the socket any more
//	agent hang      the agent is stopped: connections are taken, nothing is answered
//	agent left N    the next kills leave N connections behind
//	agent many N    the next kills destroy N more connections
//	agent silent    a node of the cluster does not answer
//	agent unproven  the next kills are not verified
//	agent answers F the JSON in the file F answers the next kills, searches of the trail and lists of processes
//	agent event     something happens
//	agent killed    prints the last kill it was asked for
//	agent created   prints the last session it was asked to create
//	code N CMD...   runs CMD and wants the exit code N
//	mode M FILE     wants the mode M (octal) of FILE
//	provider        starts an OpenID provider at $ISSUER, which is also the service $UPSTREAM
//	[chown] CMD...  runs CMD if this user can give a file away, and always in CI
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:   "testdata/script",
		Setup: startAgent,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"agent": agentCmd, "code": codeCmd, "mode": modeCmd, "provider": providerCmd,
		},
		Condition: func(name string) (bool, error) {
			if name != "chown" {
				return false, fmt.Errorf("unknown condition %q", name)
			}
			return kit.InCI() || kit.OtherUsers() == nil, nil
		},
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
	})
}
