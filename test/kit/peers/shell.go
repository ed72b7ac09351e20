// SPDX-License-Identifier: Apache-2.0

package peers

import "testing"

// A Shell returns the program and the arguments that run a script. The program needs a HOME that it may write to.
type Shell func(script string) (program string, args []string)

// Sh is the Shell of Linux and macOS.
func Sh(script string) (string, []string) { return "sh", []string{"-c", script} }

// PowerShell returns the Shell of PowerShell 7. Only make test-long installs it.
func PowerShell(t testing.TB) Shell {
	t.Helper()
	pwsh := Find(t, "/opt/curfew-test-powershell/bin/pwsh")

	return func(script string) (string, []string) {
		return "env", []string{
			"POWERSHELL_TELEMETRY_OPTOUT=1", "POWERSHELL_UPDATECHECK=Off", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1",
			pwsh, "-NoProfile", "-NonInteractive", "-Command", script,
		}
	}
}

// LegacyPowerShell is PowerShell, but passes arguments to programs as version 5 does, which runs only on Windows.
func LegacyPowerShell(t testing.TB) Shell {
	t.Helper()
	current := PowerShell(t)

	return func(script string) (string, []string) {
		return current("$PSNativeCommandArgumentPassing = 'Legacy'\n" + script)
	}
}
