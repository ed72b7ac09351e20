// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestPackagesInstallAndRemoveEveryUnit(t *testing.T) {
	packaging := kit.Source(t, "packaging")
	paths, _ := filepath.Glob(packaging + "/*.service") // the pattern is valid
	if len(paths) == 0 {
		t.Fatal("found no units")
	}

	for _, path := range paths {
		unit := filepath.Base(path)
		name := strings.TrimSuffix(unit, ".service")

		for file, pattern := range map[string]string{
			"nfpm.yaml":             `dst: /usr/lib/systemd/system/` + unit,
			"scripts/preremove.sh":  `systemctl stop.* ` + name + `\s`,
			"scripts/postremove.sh": `rm -rf.* /etc/systemd/system/` + unit + `\.d\s`,
		} {
			if !regexp.MustCompile(pattern).MatchString(read(t, filepath.Join(packaging, file))) {
				t.Errorf("packaging/%s doesn't handle %s", file, unit)
			}
		}
	}
}
