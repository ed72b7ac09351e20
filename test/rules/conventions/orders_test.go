// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	loader "golang.org/x/tools/go/packages"
)

// endsSessions matches the full names of the methods that end sessions, or decide whether all nodes have an end.
var endsSessions = regexp.MustCompile(`/(agent|agent/kill|internal)/(` +
	`session\.Table\)\.(End|EndAll|EndNow|EndInUse|Raise|RaiseAndTell|RaiseInParts)|` +
	`(cluster\.Node|revocation\.Cluster)\)\.(Enforce)|` +
	`(identity/registry\.Registry|identity\.Sessions)\)\.End)$`)

// mayEndSessions has the files below agent/ that use such a method, and why.
var mayEndSessions = map[string]string{
	"parts_kill.go Enforce":          "passes it to package kill",
	"identity/browsersession.go End": "a sign-in replaces a session",
	"identity/callback.go End":       "a sign-in is undone",
	"statedir.go Raise":              "a restored backup",
}

func TestSessionsEndOnlyThroughOrders(t *testing.T) {
	root, err := filepath.Abs("../../../agent")
	if err != nil {
		t.Fatal(err)
	}
	config := &loader.Config{Dir: root, Mode: loader.LoadSyntax}
	list, err := loader.Load(config, ".", "./control/server", "./kill/scim", "./kill/revocation", "./kill/signals", "./identity",
		"./gateway/fleet", "./gateway/certificates", "./authz/sshaccounts", "./health",
		"./identity/providerlogout")
	if err != nil || loader.PrintErrors(list) > 0 {
		t.Fatal(err)
	}

	found := map[string]bool{}
	for _, p := range list {
		for _, file := range p.GoFiles {
			_, _ = os.Stat(file) // so that go test does not cache the result over a change
		}
		for name, object := range p.TypesInfo.Uses {
			if method, ok := object.(*types.Func); ok && endsSessions.MatchString(method.FullName()) {
				file := strings.TrimPrefix(p.Fset.Position(name.Pos()).Filename, root+"/")
				found[file+" "+method.Name()] = true
			}
		}
	}

	for use := range found {
		if mayEndSessions[use] == "" {
			t.Errorf("agent/%s: give an order instead, so that the end gets a verdict", use)
		}
	}
	for use := range mayEndSessions {
		if !found[use] {
			t.Errorf("%s is no longer used: delete its exception", use)
		}
	}
}
