// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

func (a *app) newServicesCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "services [WORD...]",
		Short: "List the services on all nodes",
		Long: `List the services on all nodes, with their addresses, upstreams, and policies.
If you give any words, a service is only listed if each word appears in its
name, protocol, upstream, or nodes. CONNECTIONS counts the connections on this
node.`,
		Example: `  curfew services
  curfew services ssh db1
  curfew services -o json | jq '.[].name'`,
		RunE: func(c *cobra.Command, words []string) error {
			list, err := a.client().Services(c.Context())
			if err != nil {
				return err
			}
			if list, err = serviceList.search(a, list, serviceWords, words); err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(list)
			}
			err = a.printServiceInfos(list)
			for _, warning := range cli.ServiceWarnings(list) {
				a.Warnf("%s", warning)
			}
			return err
		},
	}
}

// hintEditServices is for somebody who wants to add or remove a service with a command.
const hintEditServices = "change the services in the agent's configuration, then run `curfew reload`" + phrase.On + "its host"

var serviceList = searchList{noun: "service", remove: hintEditServices, add: hintEditServices}

func serviceWords(s api.ServiceInfo) []string {
	return []string{s.Name, s.Protocol, s.Upstream, strings.Join(s.Nodes, " ")}
}

func (a *app) printServiceInfos(list []api.ServiceInfo) error {
	inCluster := slices.ContainsFunc(list, func(s api.ServiceInfo) bool { return s.Remote || len(s.Nodes) > 1 })
	columns := func(cells ...string) []string { // the last one only in a cluster
		if inCluster {
			return cells
		}
		return cells[:len(cells)-1]
	}
	counted := "CONNECTIONS"
	if inCluster {
		counted = "CONNECTIONS HERE"
	}
	t := cli.NewTable(a.Out, columns("NAME", "PROTOCOL", "LISTEN", "UPSTREAM", counted, "ALLOW", "NODES")...)
	for _, s := range list {
		listen, connections := joinText(s.Listen), strconv.Itoa(s.Connections)
		if len(s.Listen) == 0 {
			listen = "main port"
		}
		if len(s.PlainListen) > 0 {
			listen += ", plain " + joinText(s.PlainListen)
		}
		if s.Remote {
			connections = ""
		}
		allow := strings.Join(strings.Fields(s.Allow), " ")
		t.Row(columns(s.Name, s.Protocol, listen, s.Upstream, connections, allow, listing.FirstFew(s.Nodes, ", "))...)
	}
	return t.Flush()
}
