// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// This file makes the scenes with locks large: a pool of waiters, and a crowd that the same order ends.

// crowdService is a tcp service that echoes.
const crowdService = "echo"

// startSmallEcho is peers.StartEcho without the two descriptors of a pipe for each connection.
func startSmallEcho(t *testing.T) string {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)

	peers.Serve(t, l, func(c net.Conn) {
		defer c.Close()
		stream := struct{ io.ReadWriter }{c}
		_, _ = io.CopyBuffer(stream, stream, make([]byte, 16))
	})
	return l.Addr().String()
}

// startPool begins copies of a job. Their logins are concurrent, because the server can be far away.
func (r *round) startPool(model job, size int) {
	var pool []*job
	var logins errgroup.Group
	for range size {
		j := new(model)
		r.add(j)
		pool = append(pool, j)

		logins.Go(func() error {
			return eventually(func() error { return r.logIn(j) })
		})
	}
	r.must(logins.Wait())

	for _, j := range pool {
		r.send(j)
	}
	for _, j := range pool {
		r.waitCount(j, j.service.waiting, "1")
	}
}

// limitDescriptors leaves the first node's proxy process only the smallest reserve, until the round is over.
func (r *round) limitDescriptors() {
	const reserve = 32
	pid := r.Nodes[0].ProxyPID(r.t)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	r.must(err)

	old := strings.TrimSpace(r.prlimit(pid, "--nofile", "--output=SOFT", "--noheadings"))
	r.prlimit(pid, fmt.Sprintf("--nofile=%d:", len(open)+reserve))
	r.restoreLimit = func() { r.prlimit(pid, "--nofile="+old+":") }
}

// prlimit runs as the owner of the process. Root would need CAP_SYS_RESOURCE, which containers lack.
func (r *round) prlimit(pid int, args ...string) string {
	var owner syscall.Stat_t
	r.must(syscall.Stat(fmt.Sprint("/proc/", pid), &owner))

	cmd := exec.Command("prlimit", append(args, fmt.Sprint("--pid=", pid))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	out, err := cmd.Output()
	r.must(err)
	return string(out)
}

// gatherCrowd gives so many people of the round's group a session and a connection at the first node.
func (r *round) gatherCrowd(people int) {
	r.tell("%d people connect", people)
	r.counts["people in crowds"] += people

	r.crowd = make([]net.Conn, people)
	var connecting errgroup.Group
	connecting.SetLimit(12)
	for i := range people {
		connecting.Go(func() (err error) {
			r.crowd[i], err = r.connectToEcho(fmt.Sprint("crowd-", r.seed, "-", i))
			return err
		})
	}
	r.must(connecting.Wait())
}

func (r *round) connectToEcho(subject string) (net.Conn, error) {
	n := r.Nodes[0]
	key, err := selfsigned.Client()
	if err != nil {
		return nil, err
	}

	request := api.CreateSessionRequest{Subject: subject, Groups: []string{r.group()}, Key: session.KeyOf(key.Leaf),
		TTL: api.Seconds(time.Hour)}
	if _, err := n.Control.CreateSession(r.t.Context(), request); err != nil {
		return nil, err
	}

	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.Timeout}, "tcp", n.Gateway, &tls.Config{
		ServerName: crowdService, Certificates: []tls.Certificate{key}, InsecureSkipVerify: true,
		CurvePreferences: []tls.CurveID{tls.X25519}})
	if err != nil {
		return nil, err
	}
	return conn.NetConn(), probe.Echo(conn)
}

func (r *round) dismissCrowd() {
	for _, conn := range r.crowd {
		if conn != nil {
			conn.Close()
		}
	}
}
