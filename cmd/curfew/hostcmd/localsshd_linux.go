// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// This file reads the settings of an sshd on this host, through /proc and sshd's own test mode. It needs root.
// It changes nothing, and opens no connection.

// sshdSpares reports whether the settings of the sshd at an address exempt a source from penalties, or turn those off.
func sshdSpares(ctx context.Context, at netip.AddrPort, source netip.Addr) (bool, error) {
	process, isIPv6, err := findListener(at)
	if err != nil {
		return false, err
	}
	settings, err := settingsOf(ctx, process)
	if err != nil {
		return false, err
	}

	if isIPv6 {
		source = netip.AddrFrom16(source.As16())
	}
	return settings["persourcepenalties"] == "no" || isListed(source, settings["persourcepenaltyexemptlist"]), nil
}

var ofRoot = lazy.Regexp(`(?m)^Uid:\s+0\s+0\s`)

// programOf returns the program of a process, if that is an sshd which root has started on this host. We run it as
// root, so it must not be that of a user or a container.
func programOf(process string) (program string, trusted bool) {
	program, _ = os.Readlink(process + "/exe") // the process can be gone
	if filepath.Base(program) != "sshd" {
		return "", false
	}

	status, _ := os.ReadFile(process + "/status")
	return program, ofRoot().Match(status) && isSameFile(process+"/exe", program) && isSameFile(process+"/root", "/")
}

func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, secondErr := os.Stat(b)
	return err == nil && secondErr == nil && os.SameFile(first, second)
}

// settingsOf returns the settings that a listener has after its next reload, in lower case.
func settingsOf(ctx context.Context, process string) (map[string]string, error) {
	program, trusted := programOf(process)
	title, _ := os.ReadFile(process + "/cmdline") // such as "sshd: /usr/sbin/sshd -D [listener] 0 of 10-100 startups"
	command, _, isListener := strings.Cut(strings.TrimPrefix(string(title), "sshd: "), " [listener]")
	words := strings.Fields(command)
	if !trusted || !isListener || len(words) == 0 {
		return nil, errors.New("sshd doesn't show its options")
	}

	test := exec.CommandContext(ctx, program, append([]string{"-G"}, words[1:]...)...)
	test.Dir = process + "/cwd"
	out, err := test.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", test, err)
	}

	settings := map[string]string{}
	for line := range strings.Lines(strings.ToLower(string(out))) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[key] = value
	}
	return settings, nil
}

// isListed judges a list of networks and patterns. One with "!" overrides all others.
func isListed(address netip.Addr, list string) (listed bool) {
	for entry := range strings.SplitSeq(list, ",") {
		entry, negated := strings.CutPrefix(entry, "!")
		matches, _ := path.Match(entry, address.String()) // a bad pattern matches nothing
		if network, err := netip.ParsePrefix(entry); err == nil {
			matches = network.Contains(address)
		} else if single, err := netip.ParseAddr(entry); err == nil {
			matches = single == address
		}

		if matches && negated {
			return false
		}
		listed = listed || matches
	}
	return listed
}
