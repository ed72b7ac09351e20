// SPDX-License-Identifier: Apache-2.0

// Package sshpenalty deals with the penalties in OpenSSH 9.8 and newer. After a few failed logins, sshd refuses all
// connections from the offending address. Behind Curfew, all users share one address, so it needs an exemption.
//
// The package never changes a setting or triggers a penalty.
package sshpenalty

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Guide is the page with the remedy.
const Guide = "docs/guides/troubleshooting.md#sshd-blocks-all-users"

// CheckName, with the name of a service, is the line of curfew doctor.
const CheckName = "sshd penalties "

// Cause and Advice are for users. sshd does not say which of the two causes applies.
const (
	Cause  = "is blocking Curfew's address because of someone's failed logins or too many simultaneous logins"
	Advice = "ask your administrator to check sshd's PerSourcePenaltyExemptList and MaxStartups"
)

// ErrTurnedAway means that sshd has sent a refusal in place of its greeting.
var ErrTurnedAway = errors.New("sshd " + Cause)

// IsRefusal reports whether the first bytes from a server are such a refusal.
func IsRefusal(first []byte) bool {
	return bytes.HasPrefix(first, []byte("Not allowed at this time")) ||
		bytes.HasPrefix(first, []byte("Exceeded MaxStartups")) // before 9.8
}

var openSSHGreeting = lazy.Regexp(`^SSH-[\d.]+-OpenSSH_(?:for_Windows_)?(\d{1,4})\.(\d{1,4})`)

// HasPenalties reports whether a greeting is that of a release with penalties.
func HasPenalties(greeting string) bool {
	version := openSSHGreeting().FindStringSubmatch(greeting)
	if version == nil {
		return false
	}

	major, _ := strconv.Atoi(version[1]) // both are a few digits
	minor, _ := strconv.Atoi(version[2])
	return major > 9 || major == 9 && minor >= 8
}

// Instruction explains Script.
const Instruction = "OpenSSH 9.8 and newer block an address after failed logins, " +
	"and all users share Curfew's address.\nRun this in a root shell on the server. " +
	"It keeps existing exemptions and leaves an older sshd unchanged."

// An older sshd does not start with the keyword, so the script asks first. sshd takes only the first such line, and
// none in a Match block. Its test needs /run/sshd on Debian, which is missing until a socket unit has started sshd.
const script = `mkdir -p /run/sshd
if old=$(sshd -T | grep -i '^PerSourcePenaltyExemptList '); then
    list=$(echo "${old#* },%s" | tr , '\n' | grep -vx none | sort -u | paste -sd , -)
    sed -i -e "1i PerSourcePenaltyExemptList $list" -e '/^PerSourcePenaltyExemptList /d' /etc/ssh/sshd_config
fi
`

// Script returns shell commands that exempt a List. They can be repeated.
func Script(list string) string { return fmt.Sprintf(script, list) }

// Loopback is the List for an sshd on the agent's own host.
const Loopback = "127.0.0.1,::ffff:127.0.0.1,::1"

// List returns a value for PerSourcePenaltyExemptList. It has IPv4 networks twice, because a socket for both families,
// such as that of systemd, shows them to sshd in the form of IPv6.
func List(networks ...netip.Prefix) string {
	var list []string
	for _, n := range networks {
		n = n.Masked() // sshd refuses all others
		list = append(list, n.String())
		if n.Addr().Is4() {
			list = append(list, netip.PrefixFrom(netip.AddrFrom16(n.Addr().As16()), 96+n.Bits()).String())
		}
	}
	return strings.Join(list, ",")
}
