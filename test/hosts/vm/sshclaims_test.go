// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/test/kit"
)

// startKeeper runs the privileged side for systemSSH in this process, with the real programs in the kernel. The test
// takes the place of the proxy process.
func startKeeper(t *testing.T) (*reaper.Client, *procmark.Marks) {
	t.Helper()
	marks := kit.Must(procmark.Try())(t)
	t.Cleanup(func() { marks.Close() })

	dir := t.TempDir()
	l := kit.Must(net.ListenUnix("unix", &net.UnixAddr{Name: reaper.SocketPath(dir)}))(t)

	keeper := reaper.NewKeeper(marks, bpf.Now, slog.New(slog.NewTextHandler(t.Output(), nil)))
	keeper.Use(map[string]reaper.Service{systemSSH.name: {Upstream: loopback(systemSSH.sshdPort)}})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { keeper.Serve(ctx, l, func(*net.UnixConn) bool { return true }) })
	running.Go(func() { _ = keeper.Run(ctx) }) // it fails only to close a descriptor
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return reaper.NewClient(dir), marks
}

// socketOf returns a copy of the first IPv4 socket of one of the guest's sshd processes, and its cookie.
func socketOf(t *testing.T, sshd string) (*os.File, uint64) {
	t.Helper()
	pid := kit.Must(strconv.Atoi(sshd))(t)
	process := kit.Must(unix.PidfdOpen(pid, 0))(t)
	defer unix.Close(process)

	for number := range 64 {
		fd, err := unix.PidfdGetfd(process, number, 0)
		if err != nil {
			continue
		}
		if domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); domain != unix.AF_INET {
			unix.Close(fd)
			continue
		}

		socket := os.NewFile(uintptr(fd), fmt.Sprint("socket of process ", pid))
		t.Cleanup(func() { socket.Close() })
		cookie := kit.Must(unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_COOKIE))(t)
		return socket, cookie
	}

	t.Fatalf("process %d has no IPv4 socket", pid)
	return nil, 0
}

func TestProcessesCannotBeClaimedFalsely(t *testing.T) {
	h := newHost(t)
	client, marks := startKeeper(t)
	startBareSSHD(t)
	ctx := t.Context()

	direct := h.directLogin(systemSSH)
	h.startJob(direct, "direct")
	directSocket, directCookie := socketOf(t, direct.run("echo $PPID"))
	listener, listenerCookie := socketOf(t, must(t, "systemctl", "show", "-p", "MainPID", "--value", "ssh"))
	otherPort := dial(t, bareSSH.sshdPort)

	refused := map[string]syscall.Conn{
		"sshd's listener":              listener,
		"sshd's end of a direct login": directSocket,
		"a connection to another port": otherPort,
	}
	for what, socket := range refused {
		_, err := client.Claim(ctx, systemSSH.name, socket, reaper.Record{})
		if err == nil {
			t.Errorf("a claim for %s was accepted", what)
		}
		t.Logf("%s: %v", what, err)
	}
	if _, err := client.Claim(ctx, bareSSH.name, otherPort, reaper.Record{}); err == nil {
		t.Error("a claim for a service without the setting was accepted")
	}
	if claims, err := marks.Claims(); err != nil || len(claims) > 0 {
		t.Fatalf("refused claims have left %+v, %v", claims, err)
	}

	// A true claim works, but cannot choose the number of its login.
	own := dial(t, systemSSH.sshdPort)
	id, err := client.Claim(ctx, systemSSH.name, own, reaper.Record{Login: directCookie})
	if err != nil || id == directCookie {
		t.Fatalf("a claim for a connection of its own: login %d, %v", id, err)
	}
	h.startJob(h.loginOver(own, account), "own")
	h.startJob(direct, "direct-later")
	h.startJob(h.loginOver(otherPort, account), "other-port")

	named := []uint64{id, 0, 1, directCookie, listenerCookie, uint64(h.pid("direct"))}
	kit.Check(t, client.End(ctx, named, false))
	_, err = client.List(ctx, reaper.ListOptions{Await: named, Patience: reaper.Patience})
	kit.Check(t, err)

	h.mustBeGone("own")
	h.startJob(h.directLogin(systemSSH), "new-direct")
	h.mustRun("direct", "direct-later", "other-port")
}
