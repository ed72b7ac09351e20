// SPDX-License-Identifier: Apache-2.0

// Command beside runs a benchmark of real agents with two builds in turns, and prints the ratio of each figure.
//
//	go run ./test/kit/cmd/beside [-turns 3] ./test/bench/kills KillAll [flags of go test]
//
// "make beside" makes both builds.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

func main() {
	turns := flag.Int("turns", 3, "runs of each build")
	ours := flag.String("build", "bin", "the directory of this build")
	theirs := flag.String("other", "bin/beside", "the directory of the other build")
	flag.Parse()

	log.SetFlags(0)
	if flag.NArg() < 2 || *turns < 1 {
		log.Fatal("beside: name a package and a benchmark, as in: -turns 3 ./test/bench/kills KillAll")
	}

	builds := []*build{{dir: *ours}, {dir: *theirs}}
	for turn := range *turns {
		for i := range builds {
			b := builds[(i+turn)%len(builds)]
			if err := b.run(flag.Arg(0), flag.Arg(1), flag.Args()[2:]); err != nil {
				log.Fatalf("beside: %s: %v", b.dir, err)
			}
		}
	}
	compare(os.Stdout, builds[0], builds[1])
}

// build is a directory with the program curfew, and its results.
type build struct {
	dir     string
	figures []figure             // in the order of their first report
	values  map[figure][]float64 // one for each turn
}

type figure struct{ benchmark, unit string }

func (b *build) run(pkg, benchmark string, flags []string) error {
	dir, err := filepath.Abs(b.dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, "curfew")); err != nil {
		return fmt.Errorf("%w; run: make beside", err)
	}

	// With -v, a result stays on one line with its name, whatever the benchmark prints.
	args := []string{"test", pkg, "-v", "-run", "^$", "-bench", benchmark, "-benchtime", "1x", "-timeout", "30m"}
	cmd := exec.Command("go", append(args, flags...)...)
	cmd.Env = append(os.Environ(), "CURFEW_TEST_PROGRAMS="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}

	b.add(out)
	if len(b.figures) == 0 {
		return fmt.Errorf("no benchmark %s has reported a figure\n%s", benchmark, out)
	}
	return nil
}

// add reads the output of go test. A result has a name, a count, and pairs of a value and a unit.
func (b *build) add(output []byte) {
	if b.values == nil {
		b.values = map[figure][]float64{}
	}

	for line := range bytes.Lines(output) {
		result, found := strings.CutPrefix(string(line), "Benchmark")
		if !found {
			continue
		}

		fields := strings.Fields(result)
		for i := 2; i+1 < len(fields); i += 2 {
			value, err := strconv.ParseFloat(fields[i], 64)
			if err != nil {
				break
			}

			f := figure{fields[0], fields[i+1]}
			if b.values[f] == nil {
				b.figures = append(b.figures, f)
			}
			b.values[f] = append(b.values[f], value)
		}
	}
}

// compare prints the medians of both builds, and the median and range of the turns' ratios.
func compare(w io.Writer, ours, theirs *build) {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintf(table, "\t\t%s\t%s\tratio\n", ours.dir, theirs.dir)

	for _, f := range ours.figures {
		mine := ours.values[f]
		other := theirs.values[f]
		fmt.Fprintf(table, "%s\t%s\t%.4g\t", f.benchmark, f.unit, median(mine))

		switch {
		case len(other) != len(mine):
			fmt.Fprintln(table, "\t")
		case slices.Min(other) <= 0:
			fmt.Fprintf(table, "%.4g\t\n", median(other))
		case len(other) == 1:
			fmt.Fprintf(table, "%.4g\t%.2f\n", other[0], mine[0]/other[0])
		default:
			ratios := make([]float64, len(mine))
			for turn := range mine {
				ratios[turn] = mine[turn] / other[turn]
			}
			fmt.Fprintf(table, "%.4g\t%.2f (%.2f to %.2f)\n", median(other), median(ratios), slices.Min(ratios),
				slices.Max(ratios))
		}
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
