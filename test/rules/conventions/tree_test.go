// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// drawnFolders returns the folders in the tree of architecture.md, and whether it shows further folders below each.
func drawnFolders(t *testing.T) (hasChildren map[string]bool) {
	_, section, _ := strings.Cut(read(t, "../../../docs/internals/architecture.md"), "\n## The tree\n")
	section, _, _ = strings.Cut(section, "\n## ")

	hasChildren = map[string]bool{}
	var parts []string
	for _, line := range regexp.MustCompile(`(?m)^( *)([\w-]+)/( |$)`).FindAllStringSubmatch(section, -1) {
		depth := len(line[1]) / 2
		parts = append(parts[:depth], line[2])
		hasChildren[path.Join(parts[:depth]...)] = true
		hasChildren[path.Join(parts...)] = false
	}
	return hasChildren
}

// A package needs a line of its own, unless it is in the folder of a subject.
func TestArchitectureListsEveryPackage(t *testing.T) {
	hasChildren := drawnFolders(t)
	for folder := range hasChildren {
		if _, err := os.Stat(path.Join("../../..", folder)); err != nil {
			t.Errorf("the tree in docs/internals/architecture.md shows %s: %v", folder, err)
		}
	}

	for _, p := range packages(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		folder := name
		for folder != "." {
			if _, isDrawn := hasChildren[folder]; isDrawn {
				break
			}
			folder = path.Dir(folder)
		}

		if folder == "." || (folder != name && hasChildren[folder]) {
			t.Errorf("move %s into the folder of its subject, or add it to the tree in docs/internals/architecture.md", name)
		}
	}
}

func TestReadmeListsEveryFolderOfTests(t *testing.T) {
	page := read(t, "../../README.md")

	for _, pattern := range []string{"*", "suites/*", "oracles/*", "hosts/*", "rules/*"} {
		paths, _ := filepath.Glob("../../" + pattern) // the pattern is valid
		for _, name := range paths {
			inFirstColumn := regexp.MustCompile(`(?m)^\|[^|]*` + "`" + path.Base(name) + "`")
			if path.Ext(name) == "" && !inFirstColumn.MatchString(page) {
				t.Errorf("add test/%s to a table in test/README.md", strings.TrimPrefix(name, "../../"))
			}
		}
	}
}

func TestMakeHelpListsEveryTarget(t *testing.T) {
	makefile := read(t, "../../../Makefile")
	out, err := exec.Command(peers.Find(t, "make"), "-s", "-C", "../../..", "help").Output()
	if err != nil {
		t.Fatalf("make help: %v", err)
	}

	var listed []string
	for _, line := range regexp.MustCompile(`(?m)^  make (\S+) +\S`).FindAllStringSubmatch(string(out), -1) {
		listed = append(listed, line[1])
	}
	if daily := "build quick test check "; !strings.HasPrefix(strings.Join(listed, " "), daily) {
		t.Errorf("make help lists %v, want first: %s", listed, daily)
	}

	for _, target := range regexp.MustCompile(`(?m)^([a-z0-9-]+):`).FindAllStringSubmatch(makefile, -1) {
		if name := target[1]; name != "all" && !slices.Contains(listed, name) {
			t.Errorf("make help does not list %s: add a comment with ## to its line", name)
		}
	}
}
