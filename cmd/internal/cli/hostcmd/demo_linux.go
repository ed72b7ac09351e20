// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/internal/cli"
)

// demoProgram has the demo. It is a program of its own, so that the agent contains no OpenID provider.
const demoProgram = "curfew-demo"

// newDemoCmd returns the first release's name for demoProgram.
func (a *app) newDemoCmd() *cobra.Command {
	var streams int
	var session time.Duration
	var keep bool
	cmd := &cobra.Command{
		Use:    "demo",
		Short:  "The same as " + demoProgram,
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			self, err := os.Executable()
			if err != nil {
				return err
			}
			path, err := exec.LookPath(filepath.Join(filepath.Dir(self), demoProgram))
			if err != nil {
				path, err = exec.LookPath(demoProgram)
			}
			if err != nil {
				return cli.Hint(fmt.Errorf("%s is not beside %s, and not in PATH", demoProgram, self),
					"install the Debian or Red Hat package, or run: make build")
			}
			args := []string{demoProgram, "--curfew", self, "--output", a.Output,
				fmt.Sprint("--streams=", streams), fmt.Sprint("--session=", session), fmt.Sprint("--keep=", keep)}
			return fmt.Errorf("run %s: %w", path, syscall.Exec(path, args, os.Environ()))
		},
	}
	cmd.Flags().IntVar(&streams, "streams", 50, "streams in each round")
	cmd.Flags().DurationVar(&session, "session", 0, "how long a session lasts (default 6s)")
	cmd.Flags().BoolVar(&keep, "keep", false, "leave everything running afterwards, to try things by hand")
	return cmd
}
