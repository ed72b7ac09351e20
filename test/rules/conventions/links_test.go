// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	namedPage = regexp.MustCompile(`\b(docs/[\w/-]+\.md|CHANGELOG\.md)(?:#([\w-]+))?`)
	heading   = regexp.MustCompile(`(?m)^#+ (.+)$`)
	dropped   = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// The documents contain no broken links to files or headings.
func TestLinks(t *testing.T) {
	documents, err := filepath.Glob("../../../docs/*/*.md")
	if err != nil || len(documents) == 0 {
		t.Fatalf("no documents: %v", err)
	}
	for _, name := range []string{"README.md", "docs/README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md",
		"packaging/ansible/README.md", "packaging/kubernetes/README.md", "test/README.md", "test/rules/compat/README.md"} {
		documents = append(documents, filepath.Join("../../..", name))
	}
	for _, path := range documents {
		for _, m := range link.FindAllStringSubmatch(read(t, path), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			to, anchor, _ := strings.Cut(m[1], "#")
			target := path
			if to != "" {
				target = filepath.Join(filepath.Dir(path), to)
			}
			checkTarget(t, path, target, anchor)
		}
	}
}

// Messages, comments and shipped files name only pages and headings that exist.
func TestPagesNamedInShippedCode(t *testing.T) {
	found := 0
	for _, dir := range []string{"agent", "bpf", "cmd", "gossip", "internal", "packaging", "proxy"} {
		for _, extension := range []string{".go", ".yaml", ".yml", ".service", ".sh"} {
			for _, m := range namedPage.FindAllStringSubmatch(readAll(t, dir, extension), -1) {
				found++
				checkTarget(t, "a "+extension+" file in "+dir, filepath.Join("../../..", m[1]), m[2])
			}
		}
	}
	if found == 0 {
		t.Error("no page found in the code: correct this test")
	}
}

// checkTarget reports an error if the file target is missing, or has no heading for a non-empty anchor.
func checkTarget(t *testing.T, source, target, anchor string) {
	t.Helper()
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s: %v", source, err)
	} else if anchor != "" && !hasAnchor(read(t, target), anchor) {
		t.Errorf("%s: %s has no heading for #%s", source, target, anchor)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// hasAnchor reports whether text has a heading with an anchor. The anchors are those of GitHub.
func hasAnchor(text, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		if strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}
