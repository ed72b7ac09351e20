// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// limit is the maximum time for the test of one mutant.
const limit = 10 * time.Minute

// atOnce is how many mutants are tried at a time, because many tests notice theirs only after a minute of waiting.
// The load could also fail a test. So each result shows the test's last message, and -only tries a mutant alone.
const atOnce = 3

func main() {
	only := flag.String("only", "", "a regular expression: the mutants to try, by name")
	list := flag.Bool("tests", false, "only print the package and the pattern of each mutant's test")
	flag.Parse()
	if *list {
		for _, m := range mutants {
			fmt.Println(filepath.Clean(m.test[0]), m.pattern())
		}
		return
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *only); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, only string) error {
	chosen, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	root, err := moduleRoot(ctx)
	if err != nil {
		return err
	}

	var tried, survived atomic.Int32
	var running errgroup.Group
	running.SetLimit(atOnce)
	for _, m := range mutants {
		if !chosen.MatchString(m.name) || ctx.Err() != nil {
			continue
		}

		tried.Add(1)
		running.Go(func() error {
			if !m.report(ctx, root) {
				survived.Add(1)
			}
			return ctx.Err()
		})
	}
	if err := cmp.Or(running.Wait(), ctx.Err()); err != nil {
		return err
	}

	fmt.Printf("%d mutants, %d survived\n", tried.Load(), survived.Load())
	switch {
	case tried.Load() == 0:
		return fmt.Errorf("-only %s: no such mutant", only)
	case survived.Load() > 0:
		return errors.New("some tests did not run, or did not notice their mutant")
	}
	return nil
}

// report tries a mutant, and prints the result.
func (m *mutant) report(ctx context.Context, root string) (noticed bool) {
	began := time.Now()
	verdict, err := m.try(ctx, root)
	switch {
	case err != nil:
		verdict = "NOT TESTED: " + err.Error()
	case verdict == "":
		verdict = "SURVIVED: " + strings.Join(m.test, " ")
	default:
		noticed = true
	}

	fmt.Printf("%-62s %5.0f s  %s\n", m.name, time.Since(began).Seconds(), verdict)
	return noticed
}

func moduleRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the module (run this inside it): %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// try runs the test of a mutant. It says how the test has failed, or returns "" if the mutant survived. A mutant that
// does not compile is an error.
func (m *mutant) try(ctx context.Context, root string) (noticed string, err error) {
	dir, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)

	overlay, err := m.overlay(root, dir)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	args := append([]string{"test", "-count=1", "-vet=off", "-failfast", "-timeout", limit.String()}, m.test...)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Dir = root
	// In the environment, so that the overlay also applies to agents that a test builds.
	cmd.Env = append(os.Environ(), "CURFEW_TEST_PROGRAMS=", strings.TrimSpace("GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay))
	out, err := cmd.CombinedOutput()
	switch exit := (*exec.ExitError)(nil); {
	case err == nil:
		return "", nil
	case ctx.Err() != nil:
		return "", ctx.Err()
	case !errors.As(err, &exit):
		return "", err
	}
	return describeFailure(string(out))
}

// overlay writes the changed file and the overlay file for the go command.
func (m *mutant) overlay(root, dir string) (string, error) {
	path := filepath.Join(root, m.file)
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	changed, err := m.change(string(text))
	if err != nil {
		return "", err
	}
	copied, overlay := filepath.Join(dir, filepath.Base(m.file)), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(copied, []byte(changed), 0o600); err != nil {
		return "", err
	}
	b, err := json.Marshal(map[string]map[string]string{"Replace": {path: copied}})
	if err != nil {
		return "", err
	}
	return overlay, os.WriteFile(overlay, b, 0o600)
}

// pattern returns the regular expression for the names of the Test functions that must notice a mutant.
func (m *mutant) pattern() string {
	i := slices.Index(m.test, "-run")
	if i < 0 {
		return "."
	}

	function, _, _ := strings.Cut(m.test[i+1], "/") // the rest is for subtests
	return function
}

// change returns the text of the file without the promise.
func (m *mutant) change(text string) (string, error) {
	if n := strings.Count(text, m.from); n != 1 {
		return "", fmt.Errorf("%s contains the text to change %d times, want once: %q", m.file, n, m.from)
	}
	return strings.Replace(text, m.from, m.to, 1), nil
}
