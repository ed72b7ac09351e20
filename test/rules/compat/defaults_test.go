// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestTheSameFileIsNoDifferenceBetweenReleases(t *testing.T) {
	const provider = "providers: [{name: sso, issuer: 'https://127.0.0.1:1', client_id: curfew}]\n"
	const program = "machines: [{name: bot, issuer: 'https://127.0.0.1:1', audience: api, subjects: [bot], %s}]\n"
	files := []struct{ top, service string }{
		{"sessions: {idle_counts: person, idle_timeout: 2h}\n", ", idle_counts: client"},
		{"", ", idle_counts: person"},
		{fmt.Sprintf(program, "bearer: true"), ""}, // the releases have different defaults for max_age
		{fmt.Sprintf(program, "bearer: true, max_age: 1h"), ""},
		{fmt.Sprintf(program, "bearer: true, max_age: 24h"), ""},
		{fmt.Sprintf(program, "bearer: false"), ""},
		{"", ""},
	}

	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		for _, signIn := range []string{"", provider} {
			c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Extra: signIn, Service: ", replica_group: echo",
				Programs: []string{r.program(t), harness.Binary(t)}})
			write := fileWriter(t, c)

			for _, file := range files {
				if list := write(file.top, file.service, c.Nodes...); len(list) > 0 {
					t.Errorf("%q with %q: %q", signIn+file.top, file.service, list)
				}
			}
			if list := write("", ", idle_timeout: 1h", c.Nodes[1]); len(list) != 2 {
				t.Errorf("a real difference gives: %q", list)
			}
		}
	})
}

func TestNodesOfThisTreeCompareTheValuesInEffect(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Service: ", replica_group: echo",
		Extra: "providers: [{name: sso, issuer: 'https://127.0.0.1:1', client_id: curfew}]\n"})
	write := fileWriter(t, c)
	write("", "", c.Nodes...)

	if list := write("sessions: {idle_counts: person}\n", ", warning_bar: true", c.Nodes[1]); len(list) > 0 {
		t.Errorf("with the defaults written out: %q", list)
	}
	list := strings.Join(write("sessions: {idle_counts: client}\n", "", c.Nodes[1]), "\n")
	kit.Check(t, errors.Join(contains(list, `"sessions" section differs`), contains(list, "service echo differs")))
}

// fileWriter returns a function that adds top-level keys and a web application with more keys to the original files of
// some nodes. It returns the differences that all nodes report, once they know the new files.
func fileWriter(t *testing.T, c *harness.Cluster) func(top, service string, nodes ...*harness.Node) []string {
	original := map[*harness.Node]string{}
	for _, n := range c.Nodes {
		original[n] = kit.ReadFile(t, n.ConfigPath())
	}

	version := 0
	return func(top, service string, nodes ...*harness.Node) []string {
		// A node publishes all its settings together, so a new service shows that they have arrived.
		version++
		marker := fmt.Sprint("marker", version)
		services := "services:\n  - {name: " + marker + ", upstream: 'a.test:1', allow: 'true'}\n" +
			"  - {name: wiki, protocol: http, host: wiki.test, upstream: 'a.test:80', allow: 'true'" + service + "}\n"

		for _, n := range nodes {
			text := strings.Replace(original[n], "services:\n", top+services, 1)
			kit.WriteFile(t, n.ConfigPath(), text)
			n.Reload(t)
		}

		for _, n := range c.Nodes {
			kit.Eventually(t, "the new files at "+n.Name, func() bool {
				return slices.ContainsFunc(kit.Must(n.Control.Services(t.Context()))(t), func(s api.ServiceInfo) bool {
					return s.Name == marker && len(s.Nodes) == len(nodes)
				})
			})
		}
		return slices.DeleteFunc(complaints(t, c), func(text string) bool { return !strings.HasPrefix(text, "settings:") })
	}
}
