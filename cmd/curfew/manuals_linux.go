// SPDX-License-Identifier: Apache-2.0

//go:build manuals

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra/doc"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// With the build tag manuals, this program only writes the man pages and the completions of the shells, for the packages. Its
// argument is the directory. The pages have the date in $SOURCE_DATE_EPOCH.
func init() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run -tags manuals ./cmd/curfew DIRECTORY")
		os.Exit(cli.ExitUsage)
	}
	if err := writeManuals(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(cli.ExitError)
	}
	os.Exit(cli.ExitOK)
}

func writeManuals(dir string) error {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	date := time.Unix(seconds, 0).UTC()
	pages := filepath.Join(dir, "man")
	if err := os.MkdirAll(pages, 0o755); err != nil {
		return err
	}
	root := (&app{App: &cli.App{}}).newRootCmd()
	return errors.Join(
		doc.GenManTree(root, &doc.GenManHeader{Section: "1", Date: &date, Source: "Curfew", Manual: "Curfew"}, pages),
		root.GenBashCompletionFileV2(filepath.Join(dir, "curfew.bash"), true),
		root.GenZshCompletionFile(filepath.Join(dir, "curfew.zsh")),
		root.GenFishCompletionFile(filepath.Join(dir, "curfew.fish"), true),
	)
}
