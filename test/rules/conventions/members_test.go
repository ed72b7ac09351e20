// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"go/types"
	"os"
	"regexp"
	"testing"

	loader "golang.org/x/tools/go/packages"
)

// reservedMethods has the methods that, below agent/, only one package may use. An empty package means none.
var reservedMethods = []struct{ pattern, owner, instead string }{
	{`(replication\.Engine|fanout\.Network)\)\.Ask$`, "agent/cluster/fanout", "declare a fanout.Question"},
	{`(gossip\.Cluster|roster\.Gossip)\)\.Members$`, "agent/cluster/roster", "ask the roster"},
	{`cluster\.Node\)\.Ask(Topic|AboutOrder|Audit|Connections|SCIM)$`, "", "declare a fanout.Question"},
}

func TestOnlyRosterListsMembersAndOnlyFanoutAsksThem(t *testing.T) {
	list, err := loader.Load(&loader.Config{Dir: "../../../agent", Mode: loader.LoadSyntax}, "./...")
	if err != nil || loader.PrintErrors(list) > 0 {
		t.Fatal(err)
	}

	for _, rule := range reservedMethods {
		isReserved := regexp.MustCompile(rule.pattern).MatchString
		isUsed := false
		for _, p := range list {
			for name, object := range p.TypesInfo.Uses {
				method, ok := object.(*types.Func)
				if !ok || !isReserved(method.FullName()) {
					continue
				}

				isUsed = true
				if p.PkgPath != module+rule.owner {
					t.Errorf("%v uses %s: %s instead", p.Fset.Position(name.Pos()), method.FullName(), rule.instead)
				}
			}
		}
		if !isUsed && rule.owner != "" {
			t.Errorf("%s uses no method like %s: correct this test", rule.owner, rule.pattern)
		}
	}

	for _, p := range list {
		for _, file := range p.GoFiles {
			_, _ = os.Stat(file) // so that go test does not cache the result over a change
		}
	}
}
