// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

var recordFlag = flag.String("record", "", "a pattern for the names of the recordings that BenchmarkRecord replaces")

// BenchmarkRecord records the sizes and times of real programs' traffic, for TestRecordedTraffic in package proxy.
// All programs run at once, for 20 minutes or for -duration:
//
//	test/kit/scripts/setup.sh record
//	go test ./test/oracles/tunnels -run '^$' -bench Record -benchtime 1x -record mqtt
func BenchmarkRecord(b *testing.B) {
	if *recordFlag == "" {
		b.Skip("it needs the flag -record")
	}
	wanted := kit.Must(regexp.Compile(*recordFlag))(b)

	r := &recorder{TB: b, wanted: wanted, ca: selfsigned.NewAuthority(b)}
	r.ca.Issue(b, "server")
	for _, start := range recordedPrograms {
		start(r)
	}

	time.Sleep(cmp.Or(harness.Duration(), 20*time.Minute))

	for _, p := range r.programs {
		select {
		case <-p.Exited():
			b.Errorf("%q has ended early: %s", p.Args, p.Output())
		default:
		}
	}
	for _, recording := range r.recordings {
		recording.save(b)
	}
}

// recorder runs programs, and records what they exchange with their servers.
type recorder struct {
	testing.TB
	wanted     *regexp.Regexp
	ca         *selfsigned.Authority // has issued "server"
	programs   []*peers.Process
	recordings []*recording
}

// command returns a line of bash that finds a server at $PORT, and the authority of all servers in $CA.
func (r *recorder) command(server, line string) *exec.Cmd {
	_, port, _ := strings.Cut(server, ":")
	programs := kit.Source(r, "test/oracles/tunnels/programs")

	cmd := exec.Command("bash", "-c", line)
	cmd.Dir = r.TempDir()
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID} // all its processes end with it
	cmd.Env = []string{
		"PORT=" + port, "CA=" + r.ca.File("ca.pem"), "HOME=" + cmd.Dir, "TERM=xterm",
		"BASH_ENV=" + programs + "/pace.sh", "CLIENT=/usr/bin/python3 " + programs + "/clients.py",
		"PATH=" + condaPrograms + ":/usr/sbin:/usr/bin:/bin",
	}
	return cmd
}

// run starts a command that must go on until the end.
func (r *recorder) run(server, line string) *peers.Process {
	p := peers.Start(r, r.command(server, line))
	r.programs = append(r.programs, p)
	return p
}

// record runs a client, and records its traffic where the agent would be. A name that ends in "-far" puts the client
// 600 ms away.
func (r *recorder) record(name, server, line string) {
	if !r.wanted.MatchString(name) {
		return
	}

	recording := &recording{name: name, began: time.Now()}
	r.recordings = append(r.recordings, recording)

	address := peers.StartServer(r, func(client net.Conn) { relay(client, server, recording.addConnection()) })
	if strings.HasSuffix(name, "-far") {
		address = peers.SlowLine(r, address, 600*time.Millisecond)
	}
	r.run(address, line)
}

// relay connects a client with a server, and notes the size of each read. Those from the server are negative.
func relay(client net.Conn, address string, note func(size int)) {
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	pass := func(to, from net.Conn, sign int) {
		defer to.Close()

		buffer := make([]byte, 128<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			note(sign * n)
			_, _ = to.Write(buffer[:n]) // the other direction notices an error
		}
	}
	go pass(server, client, 1)
	pass(client, server, -1)
}

// recording has the traffic of one program, in the format of proxy/testdata/traffic.
type recording struct {
	name  string
	began time.Time

	mu          sync.Mutex
	connections int
	lines       []byte
}

func (r *recording) addConnection() (note func(size int)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connections++
	connection := r.connections

	return func(size int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lines = fmt.Appendln(r.lines, time.Since(r.began).Milliseconds(), connection, size)
	}
}

func (r *recording) save(t testing.TB) {
	r.mu.Lock()
	defer r.mu.Unlock()
	kit.Check(t, os.WriteFile(kit.Source(t, "proxy/testdata/traffic")+"/"+r.name+".txt", r.lines, 0o644))
}
