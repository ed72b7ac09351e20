// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

var codeBlock = regexp.MustCompile("(?ms)^( *)```([\\w ]+)\n(.*?)^ *```$")

// ManualBlocks returns the code blocks of one language in a section of a page, such as docs/guides/timeouts.md. The
// test fails if there is none.
func ManualBlocks(t testing.TB, page, heading, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(Source(t, page))
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range codeBlock.FindAllStringSubmatch(section, -1) {
		if indent := match[1]; match[2] == language {
			blocks = append(blocks, strings.ReplaceAll("\n"+match[3], "\n"+indent, "\n")[1:])
		}
	}

	if len(blocks) == 0 {
		t.Fatalf("%s has no block of %s under %q", page, language, heading)
	}
	return blocks
}

var anyText = regexp.MustCompile(" ?… ?")

// IsShown reports whether the output of a command is the one that a guide shows. There, "…" stands for any text. Spaces
// do not count, and neither does what matches varying.
func IsShown(shown, got string, varying *regexp.Regexp) bool {
	normalized := func(text string) string {
		return strings.Join(strings.Fields(varying.ReplaceAllString(text, "N ")), " ")
	}

	pattern := anyText.ReplaceAllString(regexp.QuoteMeta(normalized(shown)), ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normalized(got))
}
