// SPDX-License-Identifier: Apache-2.0

// Command bench compares the proxy with its peers in one run, on loopback. The agent runs as it does for
// users: with a provider, the audit trail and the log. Each load starts each subject anew. The subjects take turns in
// every round, so other work on the machine affects all of them. It needs root, and runs in a network namespace of its
// own.
//
//	go run ./test/bench [-rounds 5] [-loads new,requests] [-only curfew,haproxy] [-beside PROGRAM] [-web] [-json]
//
// To profile the agent under one load:
//
//	go run ./test/bench -rounds 1 -loads new -only curfew -perf perf.data
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// sizes defines the amount of work of each load.
type sizes struct {
	bulkMiB, requests, opened, idle, growth int
	slowRate                                int // bytes a second
	rest, pgbench, fill                     time.Duration
}

// options are the flags.
type options struct {
	sizes
	rounds          int
	loads, only     string
	program, beside string
	perf            string
	web, json, pids bool
	fips            bool
}

func parseFlags() (o options) {
	flag.IntVar(&o.rounds, "rounds", 5, "rounds to take the median of")
	flag.StringVar(&o.loads, "loads", "", "loads to run, separated by commas: "+strings.Join(namesOf(loads), ", ")+
		"; default: all but web")
	flag.StringVar(&o.only, "only", "", "subjects to run, separated by commas: "+strings.Join(namesOf(allSubjects("")), ", ")+
		"; default: all but no gate")
	flag.StringVar(&o.program, "program", "", "the build of curfew to measure; default: build this tree")
	flag.StringVar(&o.beside, "beside", "", "another build of curfew, to be measured beside this one")
	flag.BoolVar(&o.fips, "fips", false, "run curfew with "+fipsMode+", and the same program without as the other build")
	flag.BoolVar(&o.json, "json", false, "print every measurement as JSON instead of the table")
	flag.BoolVar(&o.web, "web", false, "measure a web application beside nginx with auth_request: the same as -loads web")
	flag.BoolVar(&o.pids, "pids", false, "print the process IDs of each subject before its load begins")
	flag.StringVar(&o.perf, "perf", "", "run perf record -g on the subject curfew; the `file` gets its last load")
	flag.IntVar(&o.bulkMiB, "bulk", 512, "MiB in each direction")
	flag.IntVar(&o.requests, "requests", 60_000, "small requests over all connections")
	flag.IntVar(&o.opened, "new", 1500, "new connections")
	flag.IntVar(&o.idle, "idle", 4000, "idle connections")
	flag.IntVar(&o.growth, "growth", 9000, "connections to compare with a tenth as many")
	flag.DurationVar(&o.rest, "rest", 10*time.Second, "time to measure the agent at rest; it sweeps every ten seconds")
	flag.DurationVar(&o.pgbench, "pgbench", 2*time.Second, "time of each run of pgbench, in whole seconds")
	flag.IntVar(&o.slowRate, "slow", 1e6, "bytes a second that a slow reader takes")
	flag.DurationVar(&o.fill, "fill", 500*time.Millisecond, "least time for the buffers to grow before a transfer is ended")
	flag.Parse()
	if o.web {
		o.loads = "web"
	}
	return o
}

func main() {
	o := parseFlags()
	if err := kit.Namespaces(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	kit.Isolate()

	// With SIGPIPE caught, a closed output also lets the subjects be stopped.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := bench(ctx, o)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func bench(ctx context.Context, o options) error {
	if o.rounds < 1 {
		return fmt.Errorf("-rounds: got %d, want at least 1", o.rounds)
	}
	if o.slowRate < 1 || o.fill < 0 {
		return fmt.Errorf("-slow and -fill: got %d and %v, want positive values", o.slowRate, o.fill)
	}

	loads, err := pick(loads, o.loads, "web")
	if err != nil {
		return fmt.Errorf("-loads: %w", err)
	}
	offered := allSubjects(o.beside)
	if o.fips {
		offered = fipsSubjects()
	}
	subjects, err := pick(offered, o.only, noGate)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}

	// A host's settings can make pgbench offer P-384, which costs six times as much as OpenSSL's own choice.
	if err := os.Setenv("OPENSSL_CONF", os.DevNull); err != nil {
		return err
	}

	all, err := run(ctx, o, loads, subjects)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("none of these loads is for these subjects: change -loads or -only")
	}

	if o.json {
		return json.NewEncoder(os.Stdout).Encode(all)
	}
	printTables(os.Stdout, loads, subjects, all)
	return nil
}

// pick returns the elements that a list with commas names. An empty list stands for all but the optional one.
func pick[T fmt.Stringer](all []T, list, optional string) ([]T, error) {
	if list == "" {
		return slices.DeleteFunc(slices.Clone(all), func(e T) bool { return e.String() == optional }), nil
	}
	names, known := strings.Split(list, ","), namesOf(all)
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("%q is none of: %s", name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(e T) bool { return !slices.Contains(names, e.String()) }), nil
}

func namesOf[T fmt.Stringer](all []T) (names []string) {
	for _, e := range all {
		names = append(names, e.String())
	}
	return names
}
