// SPDX-License-Identifier: Apache-2.0

package sshpenalty

import (
	"os"
	"strings"
	"testing"
)

func TestPenaltiesBeginWithOpenSSH98(t *testing.T) {
	for software, want := range map[string]bool{
		"OpenSSH_9.7p1 Debian-7": false, "OpenSSH_8.9": false, "dropbear_2024.86": false, "OpenSSH_": false,
		"OpenSSH_9.8": true, "OpenSSH_10.0p2 Debian-7": true,
	} {
		if HasPenalties("SSH-2.0-"+software) != want {
			t.Errorf("%s: want %t", software, want)
		}
	}
}

func TestGuideHasTheScript(t *testing.T) {
	page, _, _ := strings.Cut(Guide, "#")
	if text, err := os.ReadFile("../../../" + page); !strings.Contains(string(text), Script(Loopback)) {
		t.Errorf("%s lacks this (%v):\n%s", page, err, Script(Loopback))
	}
}
