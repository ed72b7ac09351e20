// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

var (
	// offered matches each command that a text offers, also in forms that Aim does not know.
	offered = regexp.MustCompile("(?m)(?:^ *|[`\">]|(?:[:;&]|\\b(?:[Rr]un|with|use|see|try|then|sudo)) )" +
		`(curfew [a-z](?: "[^"]*"|'[^']*'|[^;,&#<)\n"'` + "`])*)")
	// mention matches the texts that name a command or the program, but offer nothing to paste.
	mention = regexp.MustCompile(`^curfew (up (is|exited|runs|has|does)\b|\w+ (shows|lists|will|won)\b|checks |tries |login yourself|` +
		`(browser|binding|application|session|host|stream|client|bar|removal)\b|connect( --agent VALUE)?$)`)
	// safeValue matches the expressions that may go into a command: quoted ones, IDs, durations and names of services.
	safeValue = regexp.MustCompile(`^(shell\.(Quote|Args)|quoteForMatch|shorten)\(|\.Short\(\)$|` +
		`^(l\.ID|rest\.ID|oldest\.Connection|have\.String\(\)|is\.(AbsoluteTimeout|MaxAuthAge)|(s|svc)\.Name|r\.Service)$`)
	onLaptop   = regexp.MustCompile(`/(internal/client|usercmd)/`)
	formatVerb = regexp.MustCompile(`%[-+#.\d]*[a-z]`)
	pageValue  = regexp.MustCompile(`\$\{.*?\}|\{\{.*?\}\}`)
)

// Every command that the source suggests is valid, and has no value that a shell could misread.
func TestHintsAreValidCommands(t *testing.T) {
	places := map[string][]string{}
	walkTexts(t, func(place, text string) {
		if onLaptop.MatchString(place) && strings.Contains(text, "&& curfew") {
			t.Errorf("%s: PowerShell 5 has no &&: %s", place, text)
		}
		for _, m := range offered.FindAllStringSubmatch(text, -1) {
			if command := strings.TrimSuffix(m[1], " there."); !mention.MatchString(command) {
				places[command] = append(places[command], place)
			}
		}
	})
	numbers := strings.NewReplacer("--connection ID", "--connection 1", "--pid PID", "--pid 1")
	for command, where := range places {
		if err := checkHint(t, numbers.Replace(command)); err != nil {
			t.Errorf("%s: %s: %v", where, command, err)
		}
	}
	if len(places) < 50 {
		t.Errorf("only %d commands were found", len(places))
	}
}

func checkHint(t *testing.T, command string) error {
	if strings.Contains(command, "UNQUOTED") {
		return fmt.Errorf("pass the value through shell.Quote or shell.Args")
	}
	if err := checkCommand(t, command); err != nil {
		return err
	}
	// These commands check their selectors when they run. Without --local and without an agent, they change nothing.
	args := slices.DeleteFunc(shellWords(t, "sh", command)[1:], func(word string) bool { return word == "--local" })
	if slices.Contains([]string{"kill", "lock", "unlock", "sessions", "audit", "events", "drain", "cluster"}, args[0]) {
		var said strings.Builder
		if run(append([]string{"--socket", t.TempDir() + "/none"}, args...), io.Discard, &said) == cli.ExitUsage {
			return fmt.Errorf("%s", &said)
		}
	}
	return nil
}

// walkTexts visits the strings of the product, and the lines of its pages.
func walkTexts(t *testing.T, visit func(place, text string)) {
	for _, dir := range []string{"agent", "bpf", "cmd", "gossip", "internal", "proxy"} {
		err := filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			switch ext := filepath.Ext(path); {
			case err != nil, strings.HasSuffix(path, "_test.go"), strings.Contains(path, "/testdata/"):
			case ext == ".go":
				return walkStrings(path, visit)
			case ext == ".js", ext == ".html":
				page, err := os.ReadFile(path)
				visit(path, pageValue.ReplaceAllString(string(page), "VALUE"))
				return err
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func walkStrings(path string, visit func(place, text string)) error {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	following := map[ast.Expr][]ast.Expr{} // the arguments after each argument, which may be a format
	joined := map[ast.Expr]bool{}          // the parts of a longer string
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr: // help texts are prose, and their examples have a test of their own
			return !slices.Contains([]string{"Short", "Long", "Example"}, types.ExprString(n.Key))
		case *ast.CallExpr:
			for i, arg := range n.Args {
				following[arg] = n.Args[i+1:]
			}
		case *ast.BinaryExpr, *ast.BasicLit:
			if e := n.(ast.Expr); !joined[e] {
				visit(files.Position(e.Pos()).String(), fillFormat(textOf(e, joined), following[e]))
			}
		}
		return true
	})
	return nil
}

func fillFormat(format string, args []ast.Expr) string {
	return formatVerb.ReplaceAllStringFunc(format, func(string) string {
		if len(args) == 0 {
			return "UNQUOTED"
		}
		arg := args[0]
		args = args[1:]
		return textOf(arg, map[ast.Expr]bool{})
	})
}

// textOf returns a string with the word VALUE or UNQUOTED for each value in it, and marks its parts as joined.
func textOf(e ast.Expr, joined map[ast.Expr]bool) string {
	joined[e] = true
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		return textOf(e.X, joined) + textOf(e.Y, joined)
	case *ast.CallExpr:
		switch types.ExprString(e.Fun) {
		case "option", "Option", "cli.Option":
			return " --" + textOf(e.Args[0], joined) + " VALUE"
		case "shell.Args":
			return "VALUE" + strings.Repeat(" VALUE", len(e.Args)-1)
		}
	}
	if safeValue.MatchString(types.ExprString(e)) {
		return "VALUE"
	}
	return "UNQUOTED"
}

// shellWords returns the words that a shell reads from a line. Bash expands its history, as in a terminal.
func shellWords(t *testing.T, program, line string) []string {
	script := `printf '%s\0' ` + line
	if program == "bash" {
		script = "unset HISTFILE; set -H -o history\n" + script
	}
	cmd := exec.Command(program)
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

func TestHintsKeepTheirValues(t *testing.T) {
	values := []string{"auth0|123", "-x", "", `O'Neil "Jo"`, "$HOME `id` \\", "idp!sp!id", "{a,b}", "a\u00a0b\u200c", "~", "#"}
	line := display.Clean(shell.Args(values...))
	for _, program := range []string{"sh", "bash"} {
		if got := shellWords(t, program, line); got[0] != "--" || !slices.Equal(got[1:], values) {
			t.Errorf("%s reads %q from %s", program, got, line)
		}
	}
}

func TestHintsKeepTheirAgent(t *testing.T) {
	for _, tc := range []struct{ command, hint string }{ // Aim adds the text in brackets
		{"kill", "see: curfew nodes"},
		{"kill --socket /s", "see: curfew nodes[ --socket /s]; or `curfew doctor[ --socket /s]` now"},
		{"kill --socket /s", `run: curfew lock --subject "a -- \"; b: curfew nodes" --reason x[ --socket /s]`},
		{"nodes --agent h", "run: curfew cluster remove[ --agent h] -- -x"},
		{"grant --agent h", `run: curfew revoke --issuer "a -- b"[ --agent h] -- -x prod`},
		{"kill --agent h", "run on that node: curfew unlock x; run `curfew connections` there"},
		{"kill --agent h", "run: curfew kill --local --all"},
		{"up --agent h", "move it with: curfew up --port db=auto --agent h"},
		{"addresses --install --agent h", "run: curfew addresses --remove --agent other"},
		{"kill --local --run /r --instance i", "run: curfew kill --local --all[ --run /r --instance i]"},
		{"reload --run /r", "try `curfew upgrade[ --run /r]` first"},
		{"login h", "run `curfew login --device[ h]` again, or `curfew login h --forget`"},
		{"connect db --agent h", "run `curfew login[ h]` or `curfew extend[ --agent h]`"},
	} {
		a := &app{App: &cli.App{}}
		c, args, _ := a.newRootCmd().Find(strings.Fields(tc.command))
		if err := c.ParseFlags(args); err != nil {
			t.Fatal(err)
		}
		a.Running = c
		got := a.Aim(regexp.MustCompile(`\[.*?\]`).ReplaceAllString(tc.hint, ""))
		if got != strings.NewReplacer("[", "", "]", "").Replace(tc.hint) {
			t.Errorf("%s: got %s, want %s", tc.command, got, tc.hint)
		}
	}
}

func TestHintsNeverWidenAKill(t *testing.T) {
	for want, req := range map[string]api.KillRequest{
		"--all --dry-run":   {All: true, DryRun: true},
		"4n6q --subject jo": {Session: "4n6q", Subject: "jo"},
		"--subject NAME":    {Subject: "jo", Service: "db"},
	} {
		if got := req.LocalCommand(); got != "curfew kill --local "+want {
			t.Errorf("%+v: %s", req, got)
		}
	}
}
