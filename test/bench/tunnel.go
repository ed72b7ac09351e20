// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// In the load "tunnel", clients connect to a local port without TLS. A program on the user's side carries the data to
// the server's side. The target has the processes of both ends.

// startUp signs in at a running agent, and starts curfew up.
func startUp(ctx context.Context, s setup, gateway string, t *target) error {
	home := filepath.Join(s.dir, "home")
	if err := login(ctx, filepath.Join(home, "curfew"), gateway); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	port := fmt.Appendf(nil, `{"%s/%s": %s}`, gateway, service, portOf(addr))
	if err := os.WriteFile(filepath.Join(home, "curfew", "ports.json"), port, 0o600); err != nil {
		return err
	}
	// --only-me makes the port what a new one is by default.
	cmd := exec.Command(s.program, "up", "--foreground", "--only-me", "--agent", gateway)
	cmd.Env = []string{"HOME=" + home, "XDG_CONFIG_HOME=" + home, "DBUS_SESSION_BUS_ADDRESS=unix:path=/none"}
	return t.listen(ctx, s.dir, addr, cmd)
}

// startSSH starts sshd, and ssh -L with the cipher that the agent uses. It is faster than OpenSSH's default.
func startSSH(ctx context.Context, s setup, t *target) error {
	for _, key := range []string{"host", "client"} {
		keygen := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(s.dir, key))
		if _, err := output(keygen); err != nil {
			return err
		}
	}
	addrs, err := freeAddrs(2)
	if err != nil {
		return err
	}
	server, local := addrs[0], addrs[1]
	if err := startSSHD(ctx, s.dir, server, t); err != nil {
		return err
	}
	return t.listen(ctx, s.dir, local, exec.Command("ssh", "-F", "none", "-N", "-L", local+":"+s.upstream,
		"-c", "aes128-gcm@openssh.com", "-i", filepath.Join(s.dir, "client"), "-p", portOf(server),
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "IdentitiesOnly=yes",
		"-o", "IdentityAgent=none", "-o", "BatchMode=yes", "-o", "ExitOnForwardFailure=yes", "127.0.0.1"))
}

func startSSHD(ctx context.Context, dir, addr string, t *target) error {
	config := fmt.Sprintf(`
ListenAddress %s
HostKey %[2]s/host
AuthorizedKeysFile %[2]s/client.pub
PasswordAuthentication no
PermitRootLogin prohibit-password
StrictModes no
UsePAM no
PidFile none
`, addr, dir)
	file := filepath.Join(dir, "sshd_config")
	// sshd needs its privilege separation directory. Packages create it only when the service starts.
	if err := errors.Join(os.MkdirAll("/run/sshd", 0o755), os.WriteFile(file, []byte(config), 0o600)); err != nil {
		return err
	}
	cmd := exec.Command("/usr/sbin/sshd", "-D", "-e", "-f", file)
	// In a PID namespace of its own, the processes of its connections end with the server.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	return t.listen(ctx, dir, addr, cmd)
}

const tunnelPrefix = "tunnel: "

// tunnelConns are the numbers of connections for requests through a tunnel.
var tunnelConns = []int{1, 32}

// tunnelMetrics are those of requests and bulk transfers, without goals.
func tunnelMetrics() (list []metric) {
	for _, m := range append(requestMetrics(tunnelConns), bulkMetrics...) {
		list = append(list, metric{name: tunnelPrefix + m.name, more: m.more})
	}
	return list
}

func takeTunnel(t *trial) error {
	half := *t
	half.sizes.requests, half.sizes.bulkMiB = t.sizes.requests/2, max(1, t.sizes.bulkMiB/2)
	half.values = make(map[string]float64)
	if err := takeRequestsOver(&half, tunnelConns); err != nil {
		return err
	}
	if err := takeBulk(&half); err != nil {
		return err
	}
	for name, v := range half.values {
		t.values[tunnelPrefix+name] = v
	}
	return nil
}
