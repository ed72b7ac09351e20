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
	port := fmt.Appendf(nil, `{"%s/%s": %s}`, gateway, s.serviceName(), portOf(addr))
	if err := os.WriteFile(filepath.Join(home, "curfew", "ports.json"), port, 0o600); err != nil {
		return err
	}
	t.plain = true
	cmd := exec.Command(s.program, "up", "--foreground", "--agent", gateway)
	cmd.Env = []string{"HOME=" + home, "XDG_CONFIG_HOME=" + home, "DBUS_SESSION_BUS_ADDRESS=unix:path=/none"}
	return t.listen(ctx, s.dir, addr, cmd)
}

// startSSH starts sshd, ssh -R in place of a connector, and ssh -L in place of curfew up.
func startSSH(ctx context.Context, s setup, t *target) error {
	for _, key := range []string{"host", "client"} {
		keygen := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(s.dir, key))
		if _, err := output(keygen); err != nil {
			return err
		}
	}
	addrs, err := freeAddrs(3)
	if err != nil {
		return err
	}
	server, remote, local := addrs[0], addrs[1], addrs[2]
	if err := startSSHD(ctx, s.dir, server, t); err != nil {
		return err
	}
	t.addr, t.plain = s.upstream, true
	t.ending = ending{server: t.processes[0]}
	if s.connector {
		err = forward(ctx, s, server, "-R", remote, t)
	}
	if s.tunnel && err == nil {
		err = forward(ctx, s, server, "-L", local, t)
	}
	return err
}

// forward puts a port of ssh in front of the target's address. It has the agent's cipher, which is faster than OpenSSH's
// default.
func forward(ctx context.Context, s setup, server, option, port string, t *target) error {
	return t.listen(ctx, s.dir, port, exec.Command("ssh", "-F", "none", "-N", option, port+":"+t.addr,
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

// tunnelConns are the numbers of connections for requests through a tunnel.
var tunnelConns = []int{1, 32}

// tunnelMetrics are those of requests and bulk transfers. The goal is for their rates.
func tunnelMetrics(prefix string, goal float64) (list []metric) {
	for _, m := range append(requestMetrics(tunnelConns), bulkMetrics...) {
		row := metric{name: prefix + m.name, more: m.more}
		if m.more {
			row.goal = goal
		}
		list = append(list, row)
	}
	return list
}

func takeTunnel(prefix string) func(*trial) error {
	return func(t *trial) error { return takeHalf(t, prefix) }
}

func takeHalf(t *trial, prefix string) error {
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
		t.values[prefix+name] = v
	}
	return nil
}
