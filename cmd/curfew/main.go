// SPDX-License-Identifier: Apache-2.0

// Command curfew puts identity in front of any TCP service and closes every connection when its session ends. It
// combines the agent, the administrative commands, and the client in one program.
//
// This package contains the root command and shell completions. All other commands are in its subpackages, which parse
// flags and print results while other packages do the work.
//
// Conda and other tools set $SSL_CERT_FILE for themselves. On macOS and Windows, it must not hide the system's CAs.
//
//go:debug x509sslcertoverrideplatform=0
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// run runs the program, and returns its exit code.
func run(args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	a := &app{App: &cli.App{Out: out, Err: errOut}}
	root := a.newRootCmd()
	root.PersistentPreRunE = a.checkTarget
	cli.ExtendDurations(root)
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(errOut)
	err := root.ExecuteContext(ctx)
	if err != nil && !a.started { // cobra has refused the command line
		err = cli.Usage("%w", err)
	}
	if err == context.Canceled { // a wrapped one says more
		err = errors.New("interrupted")
	}
	return a.Report(err)
}
