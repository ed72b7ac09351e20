// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/mod/module"
)

// version is set by the linker: see LDFLAGS in the Makefile.
var version string

// build describes this program.
type build struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Time     string `json:"time,omitempty"`     // of the revision
	Modified bool   `json:"modified,omitempty"` // built from files that were not committed
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func buildVersion() build {
	b := build{Version: cmp.Or(version, "(devel)"), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version = cmp.Or(version, packageVersion(info.Main.Version), b.Version)
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.time":
			b.Time = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// packageVersion turns the module version that go build records into the string that packaging/version.sh prints for
// the same commit. Go's own form does not suit packages: rpm forbids "-", and dpkg needs a digit first.
func packageVersion(moduleVersion string) string {
	v, dirty := strings.CutSuffix(moduleVersion, "+dirty")
	if base, err := module.PseudoVersionBase(v); err == nil {
		committed, _ := module.PseudoVersionTime(v) // v is a pseudo-version
		hash, _ := module.PseudoVersionRev(v)
		prefix := "0~"
		if base != "" {
			prefix = base + "+"
		}
		v = fmt.Sprintf("%s%s.%.7s", prefix, committed.Format(module.PseudoVersionTimestampFormat), hash)
	}
	if dirty {
		v += "+dirty"
	}
	return strings.ReplaceAll(strings.TrimPrefix(v, "v"), "-", "~")
}

func (a *app) newVersionCmd() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Long:    "Print the version and the source revision.",
		Example: `  curfew version -o json`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			b := buildVersion()
			if a.JSON() {
				return a.PrintJSON(b)
			}
			fmt.Fprintf(a.Out, "curfew %s (%s, %s)\n", b.Version, b.Go, b.Platform)
			if b.Revision != "" {
				fmt.Fprintf(a.Out, "revision %s from %s\n", b.Revision, b.Time)
			}
			return nil
		},
	}
}
