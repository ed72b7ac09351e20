// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// laptop has one session of a person.
type laptop struct {
	harness.Laptop
	name, subject string
	session       string
	key           tls.Certificate
}

func (r *round) signIn(name, person string) *laptop {
	l := &laptop{name: name, subject: fmt.Sprint(person, "-", r.seed)}
	l.Laptop = harness.Laptop{Program: r.front.Program, Home: filepath.Join(r.homes, name)}

	// A token has whole seconds, and must be newer than a kill of everybody.
	kit.Eventually(r.t, "the second after kill --all", func() bool { return time.Now().Unix() > r.killedAll.Unix() })
	token := r.provider.machineToken(r.t, visitor{subject: l.subject, groups: []string{r.group()}})
	l.session = l.SignInWithToken(r.t, r.front.Gateway, token).ID.String()
	l.key = l.Credentials(r.t).TLS(r.t, "").Certificates[0]
	return l
}

// job is one connection that tries to add a row with its label.
type job struct {
	work
	label   string
	laptop  *laptop
	service *databaseService
	node    int
	tunnel  bool // as with "curfew up"; otherwise, the client uses the service's own port
	ownTLS  bool // inside the tunnel
	direct  bool // without Curfew

	socket *net.TCPConn
	stream net.Conn // the tunnel, or the socket
	client sqlClient
	thread string

	answered chan struct{} // is closed when the blocked statements have returned
	err      error         // what the client has got

	waitsFor  *job // holds the lock for which it waits; nil: the judge does
	mayCommit bool // if the end of that job frees the lock
	// inTime is how soon its cancel must work. It is zero if the lock is kept for as long as it takes.
	inTime time.Duration

	abandoned bool // its client has gone
	cut       bool // a mishap has ended its connection
	lost      bool // that was on Curfew's side of the connection to the server
}

func (j *job) disturbed() bool { return j.abandoned || j.cut }

func (j *job) sql(templates ...string) (statements []string) {
	for _, template := range templates {
		statements = append(statements, strings.NewReplacer("LABEL", j.label, "THREAD", j.thread).Replace(template))
	}
	return statements
}

// drains reports whether the agent reads the rest of a transfer whose client has died, to see its end.
func (v *databaseService) drains(w work) bool {
	return w.name == "dump" && v.dialect == mariadb && !v.hasLogin()
}

// begin starts random work. It returns when the work can go no further.
func (r *round) begin(l *laptop, v *databaseService) {
	works := slices.DeleteFunc(slices.Clone(v.works), func(w work) bool {
		if v.drains(w) && harness.RoundTrip() > 0 { // 100 MB would take a quarter of an hour
			return true
		}
		return w.transfer && len(r.jobs) == 0 // the order is prepared while the first connection is open
	})
	r.beginWork(l, v, pick(works, r.random.Int()))
}

func (r *round) beginWork(l *laptop, v *databaseService, w work) {
	r.start(&job{work: w, laptop: l, service: v, node: r.random.IntN(len(r.Nodes)), tunnel: r.oneIn(2) || v.far})
}

func (r *round) start(j *job) {
	v := j.service
	r.add(j)

	// The node may not have heard of the session yet.
	harness.Eventually(r.t, "the login for "+j.label, func() error { return r.logIn(j) })
	r.send(j)
	if j.blocked == nil {
		return
	}

	if j.transfer {
		j.abandoned = true
		r.waitAnswered(j)

		// An order would lose the connection: it cuts off the last bytes of an upload, and resets a server that still
		// sends after two seconds, as on a busy machine.
		if j.name == "upload" || v.drains(j.work) {
			r.waitCount(j, v.busy, "0")
		}
		return
	}
	r.waitCount(j, v.waiting, "1")
}

func (r *round) add(j *job) {
	j.label = fmt.Sprint(j.laptop.subject, "-", len(r.jobs))
	j.answered = make(chan struct{})
	r.jobs = append(r.jobs, j)

	r.tell("%s begins %s: %s at %s, node %d, tunnel %t, TLS in it %t",
		j.laptop.name, j.label, j.name, j.service.name, j.node, j.tunnel, j.ownTLS)
	r.counts["work: "+j.name]++
	r.counts["service: "+j.service.name]++
}

func (r *round) logIn(j *job) (err error) {
	if err := r.connect(j); err != nil {
		return err
	}
	j.thread, err = j.client(j.service.thread)
	return err
}

// send does not wait for the statements that block.
func (r *round) send(j *job) {
	r.ask(j.client, j.sql(j.before...)...)
	if j.failing != "" {
		if _, err := j.client(j.failing); err == nil {
			r.t.Fatalf("%s has succeeded", j.failing)
		}
	}
	r.must(j.socket.SetDeadline(time.Time{}))
	if j.blocked == nil {
		close(j.answered)
		return
	}

	go func() {
		defer close(j.answered)
		_, j.err = j.client(j.sql(j.blocked...)...)
	}()
}

// transferLimit is the number of bytes after which a client dies. Only transfers get that far.
const transferLimit = 200_000

type dyingConn struct {
	net.Conn
	bytes atomic.Int64
}

func (c *dyingConn) Read(p []byte) (int, error)  { return c.count(c.Conn.Read(p)) }
func (c *dyingConn) Write(p []byte) (int, error) { return c.count(c.Conn.Write(p)) }

func (c *dyingConn) count(n int, err error) (int, error) {
	if c.bytes.Add(int64(n)) > transferLimit {
		c.Close()
	}
	return n, err
}

func (r *round) connect(j *job) error {
	address := j.service.listen[j.node]
	if j.tunnel {
		address = r.Nodes[j.node].Gateway
	}
	conn, err := net.Dial("tcp", address)
	r.must(err)
	r.must(conn.SetDeadline(time.Now().Add(harness.Timeout)))
	j.socket = conn.(*net.TCPConn)
	conn = &dyingConn{Conn: conn}
	j.stream = conn

	secure := &tls.Config{Certificates: []tls.Certificate{j.laptop.key}, InsecureSkipVerify: true}
	if j.tunnel {
		secure.ServerName = j.service.fullName()
		secure.NextProtos = []string{"curfew", "curfew-accounts"}
		j.stream = tls.Client(conn, secure)
		secure = nil
	}
	if j.ownTLS || j.direct {
		secure = &tls.Config{InsecureSkipVerify: true}
	}

	as := peers.Alice
	if j.service.authority != "" {
		as = peers.Account{User: "writer"}
	}
	if j.client, err = j.service.logIn(r.t.Context(), j.stream, as, secure); err != nil {
		conn.Close()
	}
	return err
}

// connectionID returns the ID that an operator sees for a job.
func (r *round) connectionID(j *job) string {
	list, err := r.Nodes[j.node].Control.Connections(r.t.Context(), control.ConnectionFilter{Subject: j.laptop.subject})
	for _, c := range list {
		if c.Source.String() == j.socket.LocalAddr().String() {
			return fmt.Sprint(c.ID)
		}
	}
	r.t.Fatalf("%s is not among %+v: %v", j.label, list, err)
	return ""
}

// waitCount waits until the server gives an answer about a job.
func (r *round) waitCount(j *job, query, want string) {
	harness.Eventually(r.t, j.sql(query)[0], func() error {
		if got := r.ask(j.service.observer, j.sql(query)...); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

func (r *round) waitAnswered(j *job) {
	select {
	case <-j.answered:
	case <-time.After(harness.Timeout):
		r.t.Fatalf("the client of %s still waits", j.label)
	}
}

// finish lets a job do all that it still can, and reports whether its row has arrived. The gate must be open.
func (r *round) finish(j *job) (arrived bool) {
	r.waitAnswered(j)
	if j.after != nil {
		deadline := time.Now().Add(harness.Timeout)
		_ = j.socket.SetDeadline(deadline) // it may be closed
		_, j.err = j.client(j.sql(j.after...)...)
		if time.Now().After(deadline) { // the driver for MariaDB hides the cause of an error
			r.t.Fatalf("the connection of %s hangs: %v", j.label, j.err)
		}
	}
	j.stream.Close()

	r.waitCount(j, j.service.busy, "0")
	return r.ask(j.service.observer, j.sql("SELECT count(*) FROM arrivals WHERE label = 'LABEL'")...) != "0"
}
