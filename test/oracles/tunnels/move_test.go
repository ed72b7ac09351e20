// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestChangeOfNetworkLeavesNothingAndHidesNoLoss(t *testing.T) {
	t.Parallel()
	stream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	t.Cleanup(stream.Close)
	echoServer := peers.StartEcho(t)
	site := newSite(t, service("app", echoServer)+service("job", echoServer)+
		service("wiki", stream.Listener.Addr().String(), "protocol: http", "host: wiki.curfew.test"), "")
	l := newLaptop(t, site, netfault.NewLine(t, 0))
	ports := l.up()

	page := l.open(ports["wiki"])
	fmt.Fprint(page, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	kit.Must(page.Read(make([]byte, 1)))(t)

	impatient := l.open(ports["app"])
	probe.MustWork(t, impatient)

	// The job has had an answer, so its last line is as short as a QUIT.
	script := `exec 3<>/dev/tcp/$CURFEW_HOST/$CURFEW_PORT; echo hello >&3; head -n 1 <&3; read; echo last >&3; echo sent`
	cmd := l.curfew("connect", "job", "--", "bash", "-c", script)
	input, err := cmd.StdinPipe()
	kit.Check(t, err)
	job := l.start(cmd)
	kit.Eventually(t, "the job has its answer", func() bool { return strings.Contains(job.Output(), "hello") })

	l.line.LeaveNetwork(t)
	kit.Check(t, impatient.SetLinger(0))
	kit.Check(t, impatient.Close())
	_, err = io.WriteString(input, "\n")
	kit.Check(t, err)
	kit.Eventually(t, "the job has sent its last line", func() bool { return strings.Contains(job.Output(), "sent") })
	l.line.JoinNetwork(t, 3)

	<-job.Exited()
	if code := job.ProcessState.ExitCode(); code != 1 || !strings.Contains(job.Output(), "may not have received") {
		t.Errorf("the job exits with %d: %s", code, job.Output())
	}
	for _, name := range []string{"wiki", "app", "job"} {
		kit.Eventually(t, "the agent has ended "+name, func() bool { return connectionsTo(t, site, name) == 0 })
	}
}
