// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"strings"
	"testing"
)

func TestKeepRecordsTheProgramWithoutItsArguments(t *testing.T) {
	for command, want := range map[string]string{
		"/usr/sbin/nginx -c secret":                  "/usr/sbin/nginx",
		"/usr/bin/setsid -f /opt/backup secret":      "/usr/bin/setsid /opt/backup",
		"/usr/bin/nohup setsid -f backup --password": "/usr/bin/nohup setsid backup",
		"/usr/bin/setsid -f":                         "/usr/bin/setsid",
	} {
		words := strings.Fields(command)
		if got := keptProgram(words[0], words[1:]); got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
}
