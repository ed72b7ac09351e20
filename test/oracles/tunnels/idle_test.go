// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	// idleTimeout is longer than the period of all heartbeats here, and much longer than a working user's pauses.
	idleTimeout = 15 * time.Second
	// workTime is longer than an unused session can last: the wait for an answer counts for another idleTimeout.
	workTime = 2*idleTimeout + 3*time.Second
	// forgetTime is generous, because the agent must learn the heartbeats again after each stall of the machine.
	forgetTime = 4 * kit.Patience

	endedAsIdle = "your session has ended: it was idle for too long"
)

// scenario is a test in a session of its own.
type scenario func(l *laptop)

// These are the rules for traffic. The scenarios mostly wait, so all run at once, outside the limit for parallel tests.
func TestIdleWithRealPrograms(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	var running sync.WaitGroup
	defer running.Wait()
	kube, kubeconfig := startKubernetes(t)
	echoes, ownTimeout := peers.StartEcho(t), fmt.Sprint("idle_timeout: ", idleTimeout)
	redis := peers.Redis(t)
	site := newSite(t, kube+startMosquitto(t)+startMongoDB(t)+startEtcd(t)+
		guideService(t, "desktop", startDesktop(t))+service("desktop2", startDesktop(t))+
		service("download", startDownload(t))+service("ignored", echoes, "ignore_activity: true")+
		service("echo", echoes)+service("queue", redis, "protocol: redis")+
		service("brief", echoes, ownTimeout)+service("cache", redis, "protocol: redis", ownTimeout),
		fmt.Sprintf("sessions: {idle_timeout: %v, idle_counts: client}", idleTimeout))
	_, screen := startDisplay(t)
	_, screen2 := startDisplay(t)

	recipe := func(prefix string) string { return fromGuide(t, "curfew connect "+prefix) }
	watcher := "ETCDCTL_DIAL_TIMEOUT=1m " + recipe("grpc")
	consumer := strings.Replace(recipe("mqtt -- mosquitto_sub"), "sensors/#", "events", 1) + " -q 1"
	// Heartbeats come faster than by default. gRPC allows no less than its 10 seconds.
	subscriber := recipe("mqtt -- mosquitto_sub") + " -k 5"
	// At the priority of the other scenarios, Python can need longer than idleTimeout to start and connect.
	mongo := "nice -n -10 " + strings.Replace(recipe("mongo"), "?", "?heartbeatFrequencyMS=5000&", 1)
	kubectl := "HTTP2_READ_IDLE_TIMEOUT_SECONDS=5 KUBECONFIG=" + kubeconfig + " " + recipe("kube")
	viewer := "export DISPLAY=" + screen2 + "; " + strings.Replace(recipe("desktop"), "desktop", "desktop2", 1)

	for _, s := range []struct {
		name string
		play scenario
	}{
		{"forgotten gRPC", forgotten(watcher, "watch --rev=1 gate", "ajar")},
		{"working gRPC", working(watcher, "watch --rev=1 gate", "ajar")},
		{"forgotten MQTT", forgotten(subscriber, "", "ajar")},
		{"forgotten MQTT with receipts", forgotten(consumer, "", "event\nevent\n")},
		{"working MQTT", working(recipe("mqtt -- mosquitto_pub")+" -q 1", "open", "")},
		{"forgotten MongoDB", forgotten(mongo, "list(db.doors.find())", "[]")},
		{"working MongoDB", working(mongo, "list(db.doors.find())", "[]")},
		{"forgotten VNC", forgotten("DISPLAY="+screen+" "+recipe("desktop"), "", "Using pixel format")},
		{"working VNC", working(viewer+" & xargs -L1 xdotool", "mousemove 99 99 click 1", "Using pixel format")},
		{"forgotten kubectl", forgotten(kubectl+" -w", "", "default")},
		{"working kubectl", working("while "+kubectl+"; do read a; read a; done", "", "default")},
		{"batch job", batchJobKeepsSession},
		{"forgotten worker", forgotten("curfew connect queue -- redis-cli -p {port} -r -1 brpop jobs 1", "", "")},
		{"download", downloadKeepsSession},
		{"idle_timeout of a service", serviceCutsIdleConnections},
		{"ignore_activity", ignoredServiceKeepsNoSession},
	} {
		// One sign-in at a time, so that no session is idle while its program waits for a processor.
		signedIn := make(chan struct{})
		next := sync.OnceFunc(func() { close(signedIn) })
		running.Go(func() {
			defer next()
			t.Run(s.name, func(t *testing.T) {
				l := newLaptop(t, site, nil)
				next()
				s.play(l)
			})
		})
		<-signedIn
	}
}

// forgotten types one line into a command, which must print the answer. The session must then end while it runs.
func forgotten(command, line, answer string) scenario {
	return func(l *laptop) {
		p, keyboard := l.shell(command)
		fmt.Fprintln(keyboard, line)
		l.awaitOutput(p, answer, kit.Patience)
		l.awaitOutput(p, endedAsIdle, forgetTime)
	}
}

// working types a line again and again. Its size never changes, so only the times tell it from a heartbeat.
func working(command, line, answer string) scenario {
	return func(l *laptop) {
		p, keyboard := l.shell(command)
		work(workTime, func() bool {
			kit.Must(fmt.Fprintln(keyboard, line))(l.t)
			return true
		})
		l.expectLive()
		l.awaitOutput(p, answer, kit.Patience)
	}
}

// work calls step with a person's irregular pauses, until it returns false or the time is over.
func work(limit time.Duration, step func() bool) {
	random := rand.New(rand.NewPCG(1, 2))
	for start := time.Now(); step() && time.Since(start) < limit; {
		time.Sleep(time.Duration(200+random.IntN(1800)) * time.Millisecond)
	}
}

// shell starts a command line. The end of the test kills all its processes.
func (l *laptop) shell(command string) (*peers.Process, io.Writer) {
	cmd := l.command("sh", "-c", command)
	cmd.Env = append(cmd.Env, "LC_ALL=C", "PATH="+filepath.Dir(l.site.Program)+":"+condaPrograms+":/usr/bin:/bin")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	keyboard := kit.Must(cmd.StdinPipe())(l.t)
	return l.start(cmd), keyboard
}

func (l *laptop) awaitOutput(p *peers.Process, text string, limit time.Duration) {
	l.t.Helper()
	for start := time.Now(); !strings.Contains(p.Output(), text); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > limit {
			l.t.Fatalf("no %q after %v", text, limit)
		}
	}
}

func (l *laptop) expectLive() {
	l.t.Helper()
	l.expect(l.curfew("status", "-o", "json"), 0, `"live"`)
}

// startDownload starts a server that sends 80 KiB/s without end.
func startDownload(t testing.TB) string {
	return peers.StartServer(t, func(c net.Conn) {
		for range time.Tick(200 * time.Millisecond) {
			if _, err := c.Write(make([]byte, 16<<10)); err != nil {
				return
			}
		}
	})
}

func downloadKeepsSession(l *laptop) {
	conn := l.open(l.up()["download"])
	kit.Check(l.t, conn.SetDeadline(time.Now().Add(workTime)))
	if n, err := io.Copy(io.Discard, conn); !os.IsTimeout(err) {
		l.t.Errorf("the download ended after %d bytes: %v", n, err)
	}
	l.expectLive()
}

func batchJobKeepsSession(l *laptop) {
	conn := l.open(l.up()["echo"])
	for start := time.Now(); time.Since(start) < workTime; time.Sleep(1500 * time.Millisecond) {
		probe.MustWork(l.t, conn)
	}
	l.expectLive()
}

func serviceCutsIdleConnections(l *laptop) {
	ports := l.up()
	busy, idle := l.open(ports["brief"]), l.open(ports["brief"])
	probe.MustWork(l.t, idle)
	redis := "redis-cli -u redis://" + ports["cache"]
	subscriber, _ := l.shell(redis + " subscribe news")
	counter, _ := l.shell(redis + " -r -1 -i 1 incr visits")
	work(workTime, func() bool {
		probe.MustWork(l.t, busy)
		return true
	})
	l.expectLive()
	probe.MustEnd(l.t, idle)
	probe.MustWork(l.t, busy) // so it was not the end of the session
	l.awaitOutput(subscriber, "the connection to cache was idle for too long", kit.Patience)
	select {
	case <-counter.Exited():
		l.t.Error("the busy connection to Redis has ended")
	default:
	}
}

func ignoredServiceKeepsNoSession(l *laptop) {
	address := l.up()["ignored"]
	conn := l.open(address)
	probe.MustWork(l.t, conn)
	var err error
	work(kit.Patience, func() bool {
		if fresh, err := l.dial(address); err == nil { // new connections do not count either
			_ = probe.Echo(fresh) // fails when the session has ended
			fresh.Close()
		}
		err = probe.Echo(conn)
		return err == nil
	})
	if !probe.IsEnd(l.t, err) {
		l.t.Fatal("the service keeps the session alive")
	}
	kit.Eventually(l.t, "the session has ended as idle", func() bool {
		r := l.site.MustCurfew(l.t, "sessions", "show", l.session.ID.String(), "-o", "json")
		return strings.Contains(r.Stdout, `"idle-timeout"`)
	})
}
