// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// balancer is an HAProxy in front of the gateways, as in docs/guides/production.md.
type balancer struct {
	*machine
	byName    bool // it sends unknown TLS names to another site
	bareNames bool // it knows the services' bare names, which the client of the last release sends
	process   *peers.Process
}

const balancerConfig = `global
    maxconn 500
    nbthread 1
defaults
    mode tcp
    timeout connect 5s
    timeout client 13h
    timeout server 13h
frontend sites
    bind :%s
    tcp-request inspect-delay 30s
    tcp-request content accept if { req.ssl_hello_type 1 }
    use_backend curfew if %s
    default_backend other
backend other
    server other %s:443
backend curfew
    balance leastconn
    option httpchk GET /readyz
    timeout check 30s
    default-server send-proxy-v2 check check-ssl verify none inter %dms fall 2 rise 2
`

func (s *site) addPlainBalancer() { s.addBalancer(false) }

// addBalancerByName judges a current client before it adds the rule that older clients need.
func (s *site) addBalancerByName() {
	s.addBalancer(true)
	s.judgeAccess(s.visitor)

	s.balancer.bareNames = true
	s.updateBalancer()
}

func (s *site) addBalancer(byName bool) {
	s.balancer = &balancer{machine: s.newMachine("balancer", harness.Program(s.t)), byName: byName}
	for _, n := range s.gateways() {
		n.configureBalancer()
		n.apply()
	}

	s.updateBalancer()
	s.pointSiteAt(s.balancer.address)
}

func (n *node) configureBalancer() {
	n.edit(func(c object) {
		c["url"] = n.site.url
		c["trusted_proxies"] = []string{n.site.balancer.address}
	})
	if n != n.site.first() {
		n.site.sharedURL = true
	}
}

// updateBalancer gives the balancer the present gateways, if there is one. Open connections stay in its old process.
func (s *site) updateBalancer() {
	b := s.balancer
	if b == nil {
		return
	}

	condition := "TRUE"
	if b.byName {
		condition = fmt.Sprintf("{ req.ssl_sni %s %s } || { req.ssl_sni -m end .%[1]s }", siteName, feedName)
	}
	if b.bareNames {
		condition += " || { req.ssl_sni db feed ssh } || { req.ssl_sni -m beg _db. _feed. _ssh. }"
	}

	var config strings.Builder
	interval := max(time.Second, 10*harness.RoundTrip()) // as the guide on several sites says
	fmt.Fprintf(&config, balancerConfig, s.port, condition, s.net.SwitchAddr(), interval.Milliseconds())
	for _, n := range s.gateways() {
		fmt.Fprintf(&config, "    server %s %s\n", n.name, n.gatewayAddress())
	}
	b.write("/etc/haproxy.cfg", config.String(), 0o644)

	line := peers.Find(s.t, "/usr/sbin/haproxy") + " -db -f /etc/haproxy.cfg"
	if b.process != nil {
		line += fmt.Sprint(" -sf ", b.process.Process.Pid)
	}
	b.process = b.background(line)

	kit.Eventually(s.t, "only the new balancer listens", func() bool {
		listeners := b.run("ss -Hltnp").stdout
		return strings.Count(listeners, "pid=") == 1 &&
			strings.Contains(listeners, fmt.Sprintf("pid=%d,", b.process.Process.Pid))
	})
}
