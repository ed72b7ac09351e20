// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"testing"
)

// The tests share one cluster, because its start takes much processor time. Each has an agent of its own.
func TestKubernetes(t *testing.T) {
	c := startCluster(t)
	c.makeEvents(t)

	for name, test := range map[string]func(*testing.T, *cluster){
		"the guide":               testGuide,
		"names":                   testNames,
		"refusals":                testRefusals,
		"commands":                testCommands,
		"own kubeconfig":          testOwnKubeconfig,
		"commands of status":      testCommandsOfStatus,
		"other users":             testOtherUsers,
		"upgrade in place":        testUpgradeInPlace,
		"kill":                    testKill,
		"kill under Helm":         testKillUnderHelm,
		"JavaScript library":      testJavaScriptLibrary,
		"end of a grant":          testEndOfGrant,
		"end of a rule":           testEndOfRule,
		"script outlives a cut":   testScriptOutlivesACut,
		"deadline":                testDeadline,
		"moved port":              testMovedPort,
		"closed port":             testClosedPort,
		"idle":                    testIdle,
		"token":                   testToken,
		"doctor":                  testDoctor,
		"connector":               testConnector,
		"node without a provider": testNodeWithoutProvider,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}
