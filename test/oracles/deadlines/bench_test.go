// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

const (
	people    = 1000
	perPerson = 9

	withoutTime = `"staff" in identity.groups`
	// withTime has all steps of office hours and of an age, and holds all week.
	withTime = withoutTime + ` && now.getDayOfWeek("Europe/Berlin") in [0, 1, 2, 3, 4, 5, 6]` +
		` && now.getHours("Europe/Berlin") >= 0 && now.getHours("Europe/Berlin") < 24` +
		` && now - identity.auth_time < duration("8h")`
)

// crowd is an agent with many people. Its services "plain" and "timed" have fixed rules, and those of "held" change.
type crowd struct {
	*harness.Agent
	b     *testing.B
	echo  string
	extra string
	held  []net.Conn
	keys  []tls.Certificate
}

// newCrowd starts an agent with 9,000 open connections of 1,000 people. Extra is further configuration.
func newCrowd(b *testing.B, extra string) *crowd {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(b)
	peers.Serve(b, l, func(c net.Conn) { // peers.Echo would need two more descriptors for each connection
		_, _ = io.CopyN(struct{ io.Writer }{c}, c, 2)
	})

	c := &crowd{b: b, echo: l.Addr().String(), extra: extra}
	c.Agent = harness.Start(b, c.config(withoutTime, ""))
	for i := range people {
		c.signIn(fmt.Sprint("user", i))
		for range perPerson {
			c.held = append(c.held, c.connect(i, "held"))
		}
	}

	b.Cleanup(func() {
		for _, conn := range c.held {
			conn.Close()
		}
	})
	b.ReportMetric(0, "ns/op")
	return c
}

// BenchmarkRulesAboutTime measures the CPU time of both processes.
func BenchmarkRulesAboutTime(b *testing.B) {
	c := newCrowd(b, "")

	b.ReportMetric(c.atRest(withoutTime, ""), "%core-without-time")
	b.ReportMetric(c.atRest(withTime, ""), "%core-with-time")
	c.compareNewConnections()
	c.measureEngine()
}

func (c *crowd) config(allow, more string) harness.Config {
	const line = "  - {name: %s, upstream: %q, allow: '%s'%s}\n"
	return harness.Config{Extra: c.extra, Services: fmt.Sprintf(line, "held", c.echo, allow, more) +
		fmt.Sprintf(line, "plain", c.echo, withoutTime, "") + fmt.Sprintf(line, "timed", c.echo, withTime, "")}
}

func (c *crowd) signIn(name string) {
	key := kit.Must(selfsigned.Client())(c.b)
	leaf, err := x509.ParseCertificate(key.Certificate[0])
	kit.Check(c.b, err)

	_, err = c.Control.CreateSession(c.b.Context(), api.CreateSessionRequest{Subject: name, Groups: []string{"staff"},
		Key: session.KeyOf(leaf), TTL: api.Seconds(time.Hour)})
	kit.Check(c.b, err)
	c.keys = append(c.keys, key)
}

func (c *crowd) connect(person int, service string) net.Conn {
	conn, err := tls.Dial("tcp", c.Gateway, &tls.Config{ServerName: service, InsecureSkipVerify: true,
		Certificates: c.keys[person : person+1]})
	kit.Check(c.b, err)

	kit.Check(c.b, conn.SetDeadline(time.Now().Add(harness.Timeout)))
	_, err = conn.Write([]byte{1})
	kit.Check(c.b, err)
	_, err = conn.Read(make([]byte, 1))
	kit.Check(c.b, err)
	return conn
}

// threadTime is harness.CPUTime to the nanosecond, but without the threads that have ended.
func (c *crowd) threadTime(pid int) (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, file := range files {
		var running time.Duration
		text, _ := os.ReadFile(file)
		_, _ = fmt.Sscan(string(text), &running)
		sum += running
	}
	return sum
}

const (
	settling = 15 * time.Second
	// resting covers a garbage collection, which the runtime forces every two minutes.
	resting = 2 * time.Minute
)

// atRest returns the percentage of a core that the agent needs under a rule.
func (c *crowd) atRest(allow, more string) float64 {
	c.Configure(c.b, c.config(allow, more))
	c.MustCurfew(c.b, "reload")
	time.Sleep(settling)

	used := func() time.Duration {
		return harness.CPUTime(c.b, c.ProxyPID(c.b)) + harness.CPUTime(c.b, c.EnforcerPID())
	}
	before := used()
	time.Sleep(resting)
	return 100 * float64(used()-before) / float64(resting)
}

// compareNewConnections lets short rounds alternate. The first connection of a person pays for looking ahead, and
// further ones share the result for a while. A reload makes each a first one again.
func (c *crowd) compareNewConnections() {
	const group = 50
	proxy := c.ProxyPID(c.b)
	cost := func(first int, service string) float64 {
		before := c.threadTime(proxy)
		for i := range group {
			c.connect(first+i, service).Close()
		}
		time.Sleep(5 * time.Millisecond)
		return float64(c.threadTime(proxy) - before)
	}

	ratios := map[string][]float64{}
	for range 5 {
		c.MustCurfew(c.b, "reload")
		time.Sleep(time.Second)
		for _, kind := range []string{"first", "further"} {
			for first := 0; first < people; first += group {
				ratios[kind] = append(ratios[kind], cost(first, "timed")/cost(first, "plain"))
			}
		}
	}

	for kind, list := range ratios {
		slices.Sort(list)
		c.b.ReportMetric(list[len(list)/2], "x-cpu/"+kind+"-connection")
	}
}

func BenchmarkRulesWithGrants(b *testing.B) {
	c := newCrowd(b, "grants: [{name: prod, max: 1h}]")

	for i := range people {
		_, err := c.Control.Grant(c.b.Context(), api.GrantRequest{Who: fmt.Sprint("user", i), Name: "prod", Reason: "test"})
		kit.Check(c.b, err)
	}
	c.b.ReportMetric(c.atRest(withoutTime+" && "+withGrant, ""), "%core-with-grants")

	if status, err := c.Control.Status(c.b.Context()); status.Connections != len(c.held) {
		c.b.Fatalf("%d connections are left (%v)", status.Connections, err)
	}
}

func (c *crowd) measureEngine() {
	var mu sync.Mutex
	bySecond := map[int64]int{}
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		bySecond[time.Now().Unix()]++
		fmt.Fprint(w, `{"result": true}`)
	}))
	defer engine.Close()
	c.b.ReportMetric(c.atRest(withTime, fmt.Sprintf(", opa: {url: %s/v1/data/allow}", engine.URL)), "%core-with-engine")

	mu.Lock()
	defer mu.Unlock()
	const periods, period = 3, 30
	all, most := 0, 0
	for ago := range int64(periods * period) {
		n := bySecond[time.Now().Unix()-2-ago]
		all += n
		most = max(most, n)
	}
	c.b.ReportMetric(float64(all)/periods, "questions/period")
	c.b.ReportMetric(float64(most), "most-questions/s")
}

// BenchmarkClosingTime measures how long after a rule's end the last client has seen that.
func BenchmarkClosingTime(b *testing.B) {
	c := newCrowd(b, "")

	end := time.Now().Add(5 * time.Second)
	c.Configure(c.b, c.config(until(end), ""))
	c.MustCurfew(c.b, "reload")
	c.awaitEnds(end, "access denied")
}

// BenchmarkKillOfACrowd is BenchmarkClosingTime for a kill.
func BenchmarkKillOfACrowd(b *testing.B) {
	c := newCrowd(b, "")

	killed := make(chan error, 1)
	began := time.Now()
	go func() {
		_, err := c.Control.Kill(b.Context(), api.KillRequest{All: true})
		killed <- err
	}()

	c.awaitEnds(began, "revoked certificate")
	kit.Check(b, <-killed)
}

func (c *crowd) awaitEnds(end time.Time, alert string) {
	told := 0
	for _, conn := range c.held {
		kit.Check(c.b, conn.SetDeadline(end.Add(harness.Timeout)))
		if _, err := conn.Read(make([]byte, 1)); strings.Contains(fmt.Sprint(err), alert) {
			told++
		}
	}
	c.b.ReportMetric(time.Since(end).Seconds(), "s-to-last-end")
	c.b.ReportMetric(float64(told), "clients-told")
}
