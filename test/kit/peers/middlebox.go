// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// StartHAProxy passes the connections to one address on to another, and cuts those without payload for a time.
func StartHAProxy(t testing.TB, listen, target string, idle time.Duration) {
	t.Helper()
	config := kit.TempFile(t, "config", fmt.Sprintf(`global
  maxconn 500
  nbthread 1
listen gateway
  mode tcp
  timeout connect 5s
  timeout client %[3]dms
  timeout server %[3]dms
  bind %[1]s
  server gateway %[2]s
`, listen, target, idle.Milliseconds()))

	Start(t, exec.Command(Find(t, "haproxy", "/usr/sbin/haproxy"), "-db", "-f", config)).WaitDial(t, listen)
}

// StartSquid starts a proxy that cuts tunnels without payload for a time, in whole seconds. It returns the element of a
// client's environment.
func StartSquid(t testing.TB, listen string, idle time.Duration) string {
	t.Helper()
	config := kit.TempFile(t, "config", fmt.Sprintf(`http_port %s
http_access allow all
read_timeout %d seconds
max_filedescriptors 1024
cache deny all
cache_mem 0
access_log none
cache_log /dev/null
pid_filename none
pinger_enable off
dns_nameservers 127.0.0.1
visible_hostname proxy.test
`, listen, int(idle.Seconds())))

	_, port, _ := net.SplitHostPort(listen)            // Squid reports an error
	name := fmt.Sprint("test", os.Getpid(), "p", port) // of its shared memory
	t.Cleanup(func() {
		segments, _ := filepath.Glob("/dev/shm/" + name + "-*") // fails only for a bad pattern
		for _, segment := range segments {
			os.Remove(segment)
		}
	})

	Start(t, exec.Command(Find(t, "squid", "/usr/sbin/squid"), "-N", "-d", "1", "-n", name, "-f", config)).WaitDial(t, listen)
	return "HTTPS_PROXY=http://" + listen
}
