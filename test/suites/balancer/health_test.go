// SPDX-License-Identifier: Apache-2.0

package balancer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// checkSections returns HAProxy's sections for all kinds of checks, and their number. Each check runs once: the interval
// is also HAProxy's timeout for the TLS handshake, so a short one fails on a busy machine.
func checkSections(ports, withTLS []string, gateway, metrics string) (sections string, n int) {
	add := func(lines, to, options string) {
		for _, way := range []string{"source " + outsideIP, "", "send-proxy check-send-proxy", "send-proxy-v2 check-send-proxy"} {
			if strings.HasPrefix(way, "source") && strings.Contains(options, "ssl") && to != gateway {
				continue // a stranger has one second to close after the handshake, which a busy HAProxy can miss
			}
			n++
			sections += fmt.Sprintf("backend b%d\n %s\n server node %s check inter 1h %s %s\n", n, lines, to, options, way)
		}
	}
	for _, to := range ports {
		add("", to, "") // closes with RST
		add("option tcp-check\n tcp-check connect default linger", to, "")
	}
	for _, to := range withTLS {
		add("", to, "check-ssl verify none")
		add("option tcp-check\n tcp-check connect default linger", to, "check-ssl verify none")
	}
	add("option httpchk GET /readyz", gateway, "check-ssl verify none")
	add("option httpchk /healthz", gateway, "")
	add("option httpchk GET /readyz", metrics, "")
	return sections, n
}

// checksSeen returns the number of checks that the agent has counted.
func checksSeen(t *testing.T, a *harness.Agent) (n int) {
	for _, m := range regexp.MustCompile(`refused_total.*"client-closed".* (\d+)`).FindAllStringSubmatch(a.Metrics(t), -1) {
		count, _ := strconv.Atoi(m[1]) // digits
		n += count
	}
	return n
}

func TestChecksPassAndLeaveNoTrace(t *testing.T) {
	t.Parallel()
	echo, plain, pg, my, web, metrics := freeAddr(t), freeAddr(t), freeAddr(t), freeAddr(t), freeAddr(t), freeAddr(t)
	up := peers.StartEcho(t)
	a := harness.Start(t, harness.Config{Args: []string{"--log-level", "info"},
		Extra: trust + "bind_address: {enabled: true}\nmetrics: " + metrics,
		Services: service("echo", echo, up, "plain_listen: ['"+plain+"'], "+office) +
			service("pg", pg, up, "protocol: postgres, "+office) + service("my", my, peers.MariaDB(t), "protocol: mysql, "+office) +
			service("wiki", web, up, "protocol: http, host: wiki.test, "+office)})
	harness.WaitText(t, "serving", a.Log)
	harness.WaitText(t, "proxy is ready", a.Log)
	log, records := a.Log(), trail(t, a)()
	sections, n := checkSections([]string{a.Gateway, echo, plain, pg, my, web, metrics}, []string{a.Gateway, echo, pg, web},
		a.Gateway, metrics)
	for _, to := range []string{echo, pg, web} { // the checks of a stranger that checkSections leaves out
		c := tls.Client(dial(t, outsideIP, to), &tls.Config{InsecureSkipVerify: true})
		kit.Check(t, errors.Join(c.Handshake(), c.Close()))
	}
	for range 6 {
		stats := haproxy(t, sections)
		harness.WaitText(t, fmt.Sprint(n, " pass"), func() string {
			csv := get(t, "127.0.0.1", strings.Split(stats, "/")[2], stats, nil)
			return fmt.Sprint(len(regexp.MustCompile(`,node,.*L[467]OK,`).FindAllString(csv, -1)), " pass\n", csv)
		})
	}
	harness.WaitText(t, "true", func() string { return fmt.Sprint(checksSeen(t, a) > 3*n) })
	if more := strings.TrimPrefix(a.Log(), log); more != "" {
		t.Errorf("the log has:\n%s", more)
	}
	if now := trail(t, a)(); now != records {
		t.Errorf("the audit trail has:\n%s", now)
	}

	// A real refusal does leave both traces.
	_, creds := a.CreateSession(t, "alice", time.Hour)
	if _, err := connect(t, outsideIP, echo, creds); !probe.IsEnd(t, err) {
		t.Error("a client outside of the office gets in")
	}
	harness.WaitText(t, "connection refused", a.Log)
	harness.WaitText(t, outsideIP, trail(t, a))
}

func TestProbesWithAnyHostAndVersion(t *testing.T) {
	t.Parallel()
	a, _ := startEcho(t, trust)
	for _, from := range []string{outsideIP, balancerIP} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			config := &tls.Config{InsecureSkipVerify: true, MaxVersion: version, NextProtos: []string{"h2", "http/1.1"}}
			for url, want := range map[string]string{"https://" + a.Gateway + "/readyz": "200 ready",
				"https://any.test/healthz": "200 ok", "http://any.test/readyz": "200 ready"} {
				if got := get(t, from, a.Gateway, url, config); got != want {
					t.Errorf("%s from %s with %s: %s", url, from, tls.VersionName(version), got)
				}
			}
		}
	}
}

func TestNodesThatAreBehindOrRemovedAreNotReady(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 3})
	answer := func(n *harness.Node, path string) func() string {
		return func() string {
			status, body := n.Do(t, harness.Request{Method: "GET", Path: path})
			return fmt.Sprint(status, " ", body)
		}
	}
	first, behind, removed := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	harness.WaitText(t, "200 ready", answer(removed, "/readyz"))
	first.MustCurfew(t, "cluster", "remove", removed.Name)
	harness.WaitText(t, "503 removed", answer(removed, "/readyz"))

	behind.Stop(t)
	first.Stop(t)
	behind.Launch(t)
	harness.WaitText(t, "msg=serving", behind.Log)
	harness.WaitText(t, "503 catching up", answer(behind, "/readyz"))
	harness.WaitText(t, "200 ok", answer(behind, "/healthz"))
	first.Launch(t)
	harness.WaitText(t, "200 ready", answer(behind, "/readyz"))
}
