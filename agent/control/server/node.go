// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// placeOf returns the service and the node that a request selects. The name of the service can have the node: ssh.db1.
// An unknown node is an error, because an empty answer would look as if nothing had happened there.
// The service of a connector keeps its whole name, and has no node.
func (s *Server) placeOf(name, node string) (string, string, error) {
	service, named := api.SplitService(name)
	if service != name && (service == "" || named == "") {
		return "", "", badRequest(fmt.Sprintf("%q isn't a service name", name), "list them with: curfew services")
	}
	if named != "" && node != "" && !strings.EqualFold(named, node) {
		return "", "", badRequest(fmt.Sprintf("service %q refers to a different host than %q", name, node), "omit the node")
	}
	service = strings.ToLower(service) // as all configured names are
	node = cmp.Or(node, named)
	isNode := node == "" || s.cfg.Places.HasNode(node)
	switch known, served := s.findConnector(node, service); {
	case isNode && known && served:
		return "", "", badRequest(fmt.Sprintf("both a node and a connector are named %q", node),
			"omit the host, and see: curfew status")
	case isNode:
		return service, node, nil
	case served && named != "", known && service != "": // sessions and the audit trail outlast a connector
		return api.ServiceAt(service, node), "", nil
	case known:
		return "", "", badRequest(fmt.Sprintf("%q is a connector, not a node", node),
			"specify one of its services, such as --service "+api.ServiceAt("ssh", node))
	}
	return "", "", badRequest(fmt.Sprintf("there is no node %q", node), "list them with: curfew nodes")
}

// meansOwn returns the value of api.KillRequest.OwnService for the name in a request.
func (s *Server) meansOwn(name string) bool {
	service, node := api.SplitService(strings.ToLower(name))
	return node != "" && s.cfg.Places.SharesName(node, service)
}

// placeLive is placeOf for live connections, which only known connectors have.
func (s *Server) placeLive(name, node string) (string, string, error) {
	name, node, err := s.placeOf(name, node)
	service, connector := api.SplitService(name)
	if known, _ := s.findConnector(connector, service); connector != "" && !known {
		err = badRequest(fmt.Sprintf("there is no node or connector %q", connector), "list them with: curfew services")
	}
	return name, node, err
}

// placeKill is placeOf for a kill.
func (s *Server) placeKill(req *api.KillRequest) (err error) {
	req.OwnService = s.meansOwn(req.Service)
	req.Service, req.Node, err = s.placeOf(req.Service, req.Node)
	return err
}

func (s *Server) findConnector(name, service string) (known, served bool) {
	if name == "" {
		return false, false
	}
	return s.cfg.Places.FindConnector(strings.ToLower(name), service)
}
