// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"regexp"
	"testing"
)

// Without a cluster, a kill or a lock would reach only the pod in which it runs.
func TestKubernetesManifestFormsOneCluster(t *testing.T) {
	section := regexp.MustCompile(`(?m)^ +cluster: \{.*secret_file: `)
	if !section.MatchString(read(t, "../../../packaging/kubernetes/curfew.yaml")) {
		t.Error("the manifest has no cluster section with a shared secret")
	}
}
