// SPDX-License-Identifier: Apache-2.0

package harness

import "testing"

func TestSSHServicesOfTestsAreNotTracked(t *testing.T) {
	for _, services := range []string{
		"  - {name: a, protocol: ssh, upstream: '127.0.0.1:1'}\n  - {name: b, protocol: ssh, processes: never}\n",
		"  - name: a\n    upstream: 127.0.0.1:1\n    protocol: 'ssh'\n",
	} {
		text := "services:\n" + services
		if edited := addNever(text); !mayTrack(text) || mayTrack(edited) {
			t.Errorf("%s\nbecame\n%s", text, edited)
		}
	}

	if !mayTrack("services: [{name: a, upstream: '127.0.0.1:22'}]") {
		t.Error("the usual port was missed")
	}
}
