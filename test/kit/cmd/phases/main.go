// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Phases divides the tests among the tiers. It is a helper of test/kit/scripts/test.sh, which runs it in the root of the
// checkout. A run of go test has two files: RUN.selection says what to run, and RUN.json has the output.
//
//	phases lacks                    prints why this user cannot test the kernel's enforcement, or nothing
//	phases select PHASE RUN DIR...  writes the selection for a phase, and prints its packages
//	phases again PHASE RUN AGAIN    does the same for the tests with real agents that have failed in RUN
//	phases others DIR...            prints the pattern for go test -skip that leaves only the phase unit
//	phases exec RUN TEST...         for go test -exec: runs the selected tests, and records their CPU time
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case slices.Equal(args, []string{"lacks"}):
		if err := kit.Kernel(); err != nil {
			fmt.Println(err)
		}
		return nil

	case len(args) > 3 && args[0] == "select":
		all, err := readTests(args[3:])
		if err != nil {
			return err
		}
		chosen, err := choose(phase(args[1]), all, filepath.Dir(args[2]))
		if err != nil {
			return err
		}
		return writeSelection(phase(args[1]), args[2], chosen)

	case len(args) == 4 && args[0] == "again":
		events, err := readEvents(args[2] + ".json")
		if err != nil {
			return err
		}
		failed, err := repeatable(events)
		if err != nil {
			return err
		}
		return writeSelection(phase(args[1]), args[3], failed)

	case len(args) > 1 && args[0] == "others":
		all, err := readTests(args[1:])
		if err != nil {
			return err
		}
		pattern, err := othersThanUnit(all)
		fmt.Println(pattern)
		return err

	case len(args) > 2 && args[0] == "exec":
		return runTests(args[1]+".selection", args[2:])
	}

	return fmt.Errorf("phases: wrong arguments %q: see go doc ./test/kit/cmd/phases", args)
}

// writeSelection also prints the packages, in the order in which they should start.
func writeSelection(p phase, run string, tests []test) error {
	root, err := unix.Getwd()
	if err != nil {
		return err
	}

	s := selection{Root: root, Phase: p, Tests: map[string][]string{}}
	for _, t := range tests {
		s.Tests[t.dir] = append(s.Tests[t.dir], t.name)
	}

	dirs := slices.Collect(maps.Keys(s.Tests))
	startOrder(p, dirs)
	for _, dir := range dirs {
		fmt.Println("./" + dir)
	}

	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return os.WriteFile(run+".selection", text, 0o644)
}
