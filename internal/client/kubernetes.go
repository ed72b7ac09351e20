// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Programs for Kubernetes get a kubeconfig that has only the local port, and no credential. The user's own files stay
// as they are.

// kubeconfigOverrides are the variables that programs obey before KUBECONFIG. They could lead to another cluster.
var kubeconfigOverrides = []string{
	"HELM_KUBEAPISERVER", "HELM_KUBECONTEXT", "HELM_KUBETOKEN",
	"KUBERNETES_MASTER", "KUBERNETES_SERVICE_HOST", // client libraries, also in a pod
	"KUBE_CONFIG_PATH", "KUBE_CONFIG_PATHS", "KUBE_HOST", // Terraform
	"K8S_AUTH_KUBECONFIG", "K8S_AUTH_HOST", // Ansible
}

// kubeContext returns the name of a service's context. Two agents can have services with the same name.
func kubeContext(service string, agent Address) string { return service + "." + agent.Label() }

// kubeconfig is a file with one context, for a local port.
type kubeconfig struct {
	path, context string
	mode          os.FileMode
}

// kubeconfigOf returns the file for a port of `curfew up`. All shells of the user share it. So it is read-only: tools
// add their clusters to $KUBECONFIG, and would switch the context of all other shells.
func (a *Agent) kubeconfigOf(service string) kubeconfig {
	return kubeconfig{a.Store.Path("kubeconfig-" + service), kubeContext(service, a.Named()), 0o400}
}

// write makes the file lead to an address.
func (k kubeconfig) write(address string) error {
	type object = map[string]any
	// Kubernetes' JavaScript library refuses http:// without this key. It also turns off the check for
	// "kubectl --server https://OTHER", so it belongs only in a file without credentials.
	cluster := object{"server": "http://" + address, "insecure-skip-tls-verify": true}

	content, _ := json.MarshalIndent(object{ // strings cannot fail
		"apiVersion": "v1", "kind": "Config", "current-context": k.context,
		"clusters": []object{{"name": k.context, "cluster": cluster}},
		"users":    []object{{"name": k.context, "user": object{}}},
		"contexts": []object{{"name": k.context, "context": object{"cluster": k.context, "user": k.context}}},
	}, "", "  ")
	if old, _ := os.ReadFile(k.path); !bytes.Equal(old, content) { // a missing file differs, too
		_ = os.Chmod(k.path, 0o600) // Windows replaces no read-only file
		if err := writeFile(k.path, content); err != nil {
			return err
		}
	}

	_ = os.Chmod(k.path, k.mode) // some file systems have no modes
	return nil
}

// followPort keeps the shared file of a cluster's service up to date, because another cluster can get its old port.
func (f *forwarder) followPort(s api.Service, address string) {
	if s.Protocol != api.ProtocolKubernetes {
		return
	}
	if err := f.agent.kubeconfigOf(s.Name).write(address); err != nil {
		f.user.Notify(describe(err))
	}
}

// noPort is the address of a service whose port is closed. No program can listen there.
const noPort = "127.0.0.1:0"

// use writes the file, and returns the variables that make programs use only that.
func (k kubeconfig) use(address string) ([]Variable, error) {
	if strings.ContainsRune(k.path, os.PathListSeparator) { // programs would read two other files
		return nil, &api.Error{Code: api.CodeBadRequest, Hint: "move the directory to a path without that character",
			Message: fmt.Sprintf("can't use %s in KUBECONFIG because it contains %q", k.path, os.PathListSeparator)}
	}
	if err := k.write(address); err != nil {
		return nil, err
	}

	vars := []Variable{{"KUBECONFIG", filepath.ToSlash(k.path)}}
	for _, name := range kubeconfigOverrides {
		if os.Getenv(name) != "" {
			vars = append(vars, Variable{name, ""})
		}
	}
	return vars, nil
}

// commandEnv returns the variables that a command needs besides the address of its port. Call remove when the command
// has ended.
func (t *Tunnel) commandEnv(at net.Addr) (vars []Variable, remove func(), err error) {
	if t.settings.Protocol != api.ProtocolKubernetes {
		return nil, func() {}, nil
	}

	dir, err := os.MkdirTemp("", "curfew-kube-")
	if err != nil {
		return nil, nil, fmt.Errorf("create kubeconfig directory: %w", err)
	}
	remove = func() { _ = os.RemoveAll(dir) } // it has no secret

	file := kubeconfig{filepath.Join(dir, "config"), kubeContext(t.service, t.agent.Named()), 0o600}
	vars, err = file.use(at.String())
	if err != nil {
		remove()
		return nil, nil, err
	}

	// kubectl keeps a cache for each port, and the next command has another one.
	vars = append(vars, Variable{"KUBECACHEDIR", filepath.Join(dir, "cache")})
	// A process that outlives the file would try localhost:8080.
	vars = append(vars, Variable{"KUBERNETES_MASTER", "http://" + at.String()})
	return vars, remove, nil
}

// kubernetesResult corrects the result of a command. kubectl succeeds after the cut of a watch. And the agent tells it
// of the session's end by a Status or a websocket's close, which the port takes for a usual end.
func (p *tunnelPort) kubernetesResult(ctx context.Context, result error) error {
	if cut := p.cut.Load(); cut != nil && result == nil {
		return cut
	}
	if _, failed := errors.AsType[*CommandError](result); !failed {
		return result
	}

	return cmp.Or(p.current().endOfSession(ctx), result)
}

// kubernetesWays is ways for ProtocolKubernetes.
func (a *Access) kubernetesWays(connect string) []Way {
	run := connect + " " + a.Name + " -- "
	ways := []Way{{"kubectl", run + "kubectl auth whoami"}, {"helm", run + "helm list"}}
	if a.Local == "" {
		return ways
	}

	name := a.kubeconfig.context
	return append(ways,
		Way{"save a context", "kubectl config set-cluster " + name + " --server=http://" + a.Local},
		Way{"and then", "kubectl config set-context " + name + " --cluster=" + name},
		Way{"use it", "kubectl --context " + name + " auth whoami"})
}
