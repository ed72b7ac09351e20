// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bufio"
	"bytes"
	"context"
	"crypto/md5"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// protocol is a kind of client.
type protocol struct {
	name string
	// run connects through the balancer, and exchanges frames until the connection or ctx ends. It returns the reason.
	run func(w *world, ctx context.Context, u *user, id int) error
}

var protocols = []protocol{
	{"postgres", (*world).runPostgres}, {"websocket", (*world).runWebsocket}, {"ssh", (*world).runSSH},
}

func (w *world) clientTLS(u *user, service string) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{u.key}, RootCAs: w.authority.roots, ServerName: service + domain}
}

func postgresURL(addr string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/shop?sslmode=disable", peers.Alice.User, peers.Alice.Password, addr)
}

func createLedger(t *testing.T, addr string) {
	conn := kit.Must(pgconn.Connect(t.Context(), postgresURL(addr)))(t)
	defer conn.Close(t.Context())
	kit.Check(t, conn.Exec(t.Context(), "CREATE UNLOGGED TABLE ledger (sum text)").Close())
}

// insertFrame takes a moment, so that some ends meet a running statement.
const insertFrame = "INSERT INTO ledger SELECT md5($1) FROM pg_sleep(0.01) RETURNING $1, sum, txid_current()"

// runPostgres inserts frames in one transaction, which stays open.
func (w *world) runPostgres(ctx context.Context, u *user, id int) error {
	config, err := pgconn.ParseConfig(postgresURL(w.balancer.addr))
	if err != nil {
		return err
	}
	config.TLSConfig = w.clientTLS(u, "db")
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer w.upstreams.replies.Delete(id)
	defer conn.Close(context.Background())
	if err := conn.Exec(ctx, "BEGIN").Close(); err != nil {
		return err
	}
	var transaction string
	for n := 0; ctx.Err() == nil; n++ {
		line := frame{id, n, now()}.encode()
		// After the end of ctx, pgconn would open a connection to cancel the statement.
		result := conn.ExecParams(w.t.Context(), insertFrame, [][]byte{line}, nil, nil, nil).Read()
		for _, row := range result.Rows {
			if n == 0 {
				transaction = string(row[2])
			}
			w.receiveRow(frame{id, n, 0}, line, row, transaction)
		}
		if result.Err != nil {
			return result.Err
		}
		time.Sleep(*pauseFlag)
	}
	return ctx.Err()
}

// receiveRow checks PostgreSQL's answer to a frame.
func (w *world) receiveRow(f frame, line []byte, row [][]byte, transaction string) {
	sent, seen := w.upstreams.replies.Load(f.connection)
	if !seen || !bytes.Equal(row[0], line) || string(row[1]) != fmt.Sprintf("%x", md5.Sum(line)) ||
		string(row[2]) != transaction {
		w.rec.damaged(f.connection, fmt.Sprintf("in transaction %s, %.60q got the answer %.60q", transaction, line, row))
		return
	}
	f.sent = sent.(moment)
	w.rec.arrived(f.connection, f, toClient, noNode)
}

func (w *world) runWebsocket(ctx context.Context, u *user, id int) error {
	transport := &http.Transport{TLSClientConfig: w.clientTLS(u, "live"),
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", w.balancer.addr)
		}}
	defer transport.CloseIdleConnections()
	ws, _, err := websocket.Dial(ctx, "wss://live"+domain, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport}})
	if err != nil {
		return err
	}
	conn := websocket.NetConn(ctx, ws, websocket.MessageBinary)
	return w.exchange(id, conn, conn, func() { _ = ws.CloseNow() })
}

// runSSH runs OpenSSH through "curfew connect". The remote command joins the session to the stream server.
func (w *world) runSSH(ctx context.Context, u *user, id int) error {
	remote := fmt.Sprintf(`exec bash -c 'exec 3<>/dev/tcp/%s; echo $SSH_CONNECTION >&3; cat <&3 & exec cat >&3'`,
		strings.Replace(w.upstreams.stream, ":", "/", 1))
	cmd := w.upstreams.ssh.Command(w.t, []string{w.program, "connect", "--stdio", "shell"}, remote)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = u.laptop.Environ(), &stderr, &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	kill := sync.OnceFunc(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) // with its proxy command
	defer context.AfterFunc(ctx, kill)()
	err = w.exchange(id, out, in, kill)
	_ = cmd.Wait() // it was killed
	return fmt.Errorf("%w: %s", err, bytes.TrimSpace(stderr.Bytes()))
}

// exchange sends and receives frames until a read fails. Then it calls stop, which must make writes fail.
func (w *world) exchange(id int, in io.Reader, out io.Writer, stop func()) error {
	var sender sync.WaitGroup
	sender.Go(func() { sendFrames(out, id) })
	defer sender.Wait()
	defer stop()
	for lines := bufio.NewReader(in); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			w.rec.noticedEnd(id)
			return err
		}
		if f, err := decodeFrame(line); err != nil {
			w.rec.damaged(id, fmt.Sprint("at the client, ", err))
		} else {
			w.rec.arrived(id, f, toClient, noNode)
		}
	}
}
