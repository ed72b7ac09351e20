// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestTableOfDependencies(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(page), "## Dependencies")
	var listed []string
	for _, m := range regexp.MustCompile("`([a-z]+\\.[a-z.]+/[^`]+)`").FindAllStringSubmatch(tables, -1) {
		listed = append(listed, m[1])
	}
	used := dependencies(t)
	for _, path := range used {
		if !slices.ContainsFunc(listed, func(module string) bool { return strings.HasPrefix(path+"/", module+"/") }) {
			t.Errorf("add %s to the dependencies in docs/internals/architecture.md", path)
		}
	}
	for _, path := range listed {
		if !slices.Contains(used, path) {
			t.Errorf("docs/internals/architecture.md lists %s, which go.mod does not require directly", path)
		}
	}
}

// dependencies returns the direct requirements and the tools of the module.
func dependencies(t *testing.T) (paths []string) {
	var file struct {
		Require, Tool []struct {
			Path     string
			Indirect bool
		}
	}
	_, _ = os.Stat("../../../go.mod") // so that go test does not cache the result over a change
	out, err := exec.Command("go", "mod", "edit", "-json").Output()
	if err == nil {
		err = json.Unmarshal(out, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range append(file.Require, file.Tool...) {
		if !m.Indirect {
			paths = append(paths, m.Path)
		}
	}
	return paths
}
