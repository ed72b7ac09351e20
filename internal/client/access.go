// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Access says how the user reaches a service. Its methods return what programs need for that.
type Access struct {
	api.Service
	// Local is the host:port of the service at the user's `curfew up`, or empty.
	Local string `json:"local,omitempty"`
	Ways  []Way  `json:"ways"` // the best is the first
	// LocalProblem says why `curfew up` runs without that port, or has it only on 127.0.0.1.
	LocalProblem *Problem `json:"local_problem,omitempty"`

	// Nodes serve the service. There are none without a cluster.
	Nodes       []string `json:"nodes,omitempty"`
	agent       Address
	node        Address // the gateway port of a node with the service
	otherCA     bool    // CAFile does not cover that node
	other       bool    // the user has other agents, so commands must name this one
	files       keyPaths
	kubeconfig  kubeconfig
	sshHost     string // the name in the output of `curfew ssh-config`
	nameIsTaken bool   // for ssh, the short name leads to another host
}

// Way is one way to reach a service.
type Way struct {
	Program string `json:"program"` // such as psql or JDBC
	Line    string `json:"line"`    // a command for a shell, or a URL
}

// keyPaths are the paths of the user's files. They have slashes on all systems, because programs take these, and a backslash would have to be
// escaped.
type keyPaths struct {
	cert, key, pkcs8, pkcs12 string
	ca                       string // empty if the agent does not know its authorities
}

var (
	serviceName = lazy.Regexp(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9_.-]+)?$`)
	accountName = lazy.Regexp(`^[\pL\pN_][\pL\pN_.@+ -]*$`)
	hostAndPort = lazy.Regexp(`^([A-Za-z0-9.:\[][A-Za-z0-9.:_\[\]-]*)?$`)
)

// checkService refuses a service with names that no agent has. They are in commands for a shell and in ~/.ssh/config, where other characters
// could start programs.
func (a *Agent) checkService(s api.Service) error {
	if serviceName().MatchString(s.Name) && hostAndPort().MatchString(s.Host) && hostAndPort().MatchString(s.Address) {
		return nil
	}
	return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("%s lists a service with an unsafe "+
		"name: %q at %q", a.Address, s.Name, s.Host+s.Address),
		Hint: "the name could be used to run programs on your computer; contact your administrator"}
}

// Access returns how the user reaches services. Up may be nil.
func (a *Agent) Access(services []api.Service, up *Up) []Access {
	path := func(file string) string { return filepath.ToSlash(a.Store.Path(file)) }
	files := keyPaths{cert: path(CertFile), key: path(KeyFile), pkcs8: path(PKCS8File), pkcs12: path(PKCS12File), ca: path(CAFile)}
	if _, err := os.Stat(a.Store.Path(CAFile)); errors.Is(err, fs.ErrNotExist) {
		files.ca = ""
	}
	current, _ := CurrentAgent(a.Store.home)
	v := a.Store.loadCluster()
	other := current != a.Named() || len(KnownAgents(a.Store.home)) > 1
	list := make([]Access, len(services))
	for i, s := range services {
		list[i] = Access{Service: s, agent: a.Named(), other: other, files: files, sshHost: s.Name}
		list[i].kubeconfig = a.kubeconfigOf(s.Name)
		if other { // the short name can belong to another agent
			list[i].sshHost += "." + a.Address.Label()
		}
		listed, _ := v.find(s.Name, a.Named())
		list[i].Nodes, list[i].node = listed.Nodes, a.toService(s.Name)(v)[0]
		if first, there := v.nodesAt(a.Address), v.nodesAt(list[i].node); first != nil && there != nil {
			list[i].otherCA = first[0].Fingerprint != there[0].Fingerprint
		}
		if up != nil && up.Agent == a.Address {
			name := v.nameAt(up.Agent, s.Name, a.Named())
			list[i].Local = up.Services[name]
			list[i].LocalProblem = up.problemWith(name)
		}
		list[i].Ways = list[i].ways()
	}
	return list
}

// ways returns all ways: first through the local port, then directly with the key, and then with `curfew connect`. For
// a web application, the browser comes before them.
func (a *Access) ways() []Way {
	login, connect := "curfew login", "curfew connect"
	if a.other {
		host := shell.Quote(a.agent.String())
		login, connect = login+" "+host, connect+" --agent "+host
	}
	if a.Missing != "" {
		return []Way{{"curfew", login + " --service " + a.Name}}
	}
	if a.Protocol == api.ProtocolKubernetes {
		return a.kubernetesWays(connect)
	}
	account := a.Account()
	// The other ways lack the certificate, or would take the user's own settings for the short name.
	if a.Protocol == "ssh" && (a.Accounts != nil || a.nameIsTaken) {
		return []Way{{"ssh", "ssh " + Quote(strings.TrimPrefix(account+"@"+a.sshHost, "@"))}}
	}
	p := programsFor(a.Protocol)
	var ways []Way
	if a.Host != "" {
		ways = append(ways, Way{"browser", siteOf(a.direct())})
	}
	if a.Local != "" {
		ways = append(ways, p.ways(a.localEndpoint())...)
	}
	if (a.Address != "" || a.Host != "") && !a.Passthrough && !a.otherCA { // at that address, TLS ends at the agent
		ways = append(ways, p.ways(a.directEndpoint())...)
	}
	ways = append(ways, p.throughConnect(connect, a.Service))
	if account != "" {
		for i := range ways {
			ways[i].Line = p.asAccount(ways[i], account)
		}
	}
	return ways
}

// SetSSHHost sets the name that commands give to ssh, for a service whose own name leads elsewhere.
func (a *Access) SetSSHHost(name string) {
	a.sshHost = name
	a.nameIsTaken = true
	a.Ways = a.ways()
}

// Account returns the account that commands name, or "". It is the first one whose name no program can take for an
// option, a token or another line. It can contain spaces.
func (a *Access) Account() string {
	if accountName().MatchString(a.UsualAccount) {
		return a.UsualAccount
	}
	if i := slices.IndexFunc(a.AccountNames(), accountName().MatchString); i >= 0 {
		return a.AccountNames()[i]
	}
	return ""
}

func (a *Access) localEndpoint() endpoint {
	host, port, _ := net.SplitHostPort(a.Local) // of a listener
	return endpoint{host: host, port: port, passthrough: a.Passthrough}
}

func (a *Access) directEndpoint() endpoint {
	host, port := a.direct()
	return endpoint{host: host, port: port, files: &a.files}
}

// direct returns the service's own address. A web application has its host, and else the port of the gateway.
func (a *Access) direct() (host, port string) {
	host, port, _ = net.SplitHostPort(a.Address) // the agent made it
	return cmp.Or(a.Host, host, a.node.Host()), cmp.Or(port, a.node.port)
}
