// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// needrestart evaluates the file as Perl, and skips a unit that matches a pattern with a false value.
func TestNeedrestartLeavesOurUnitsAlone(t *testing.T) {
	contents, err := os.ReadFile(kit.Source(t, "packaging/nfpm.yaml"))
	if err != nil || !strings.Contains(string(contents), "needrestart.conf\n    dst: /etc/needrestart/conf.d/curfew.conf") {
		t.Errorf("the packages lack the file: %v", err)
	}
	kit.Uncached(t)
	if _, err := exec.LookPath("perl"); err != nil {
		kit.Unavailable(t, err)
	}

	paths, _ := filepath.Glob(kit.Source(t, "packaging") + "/*.service") // the pattern is valid
	var units []string
	for _, path := range paths {
		units = append(units, filepath.Base(path))
	}

	const script = `use strict; my %nrconf = (override_rc => {qr(^dbus) => 0}); local $/; eval <STDIN>; die $@ if $@;
		my $rules = $nrconf{override_rc};
		print join " ", grep { my $unit = $_; grep { $unit =~ $_ && !$rules->{$_} } keys %$rules } @ARGV`
	cmd := exec.Command("perl", append([]string{"-e", script, "dbus.service", "ssh.service"}, units...)...)
	settings, _ := os.ReadFile(kit.Source(t, "packaging/needrestart.conf")) // without it, no unit is skipped
	cmd.Stdin = strings.NewReader(string(settings))

	skipped, err := cmd.CombinedOutput()
	if want := "dbus.service " + strings.Join(units, " "); err != nil || string(skipped) != want {
		t.Errorf("it skips %q, want %q: %v", skipped, want, err)
	}
}
