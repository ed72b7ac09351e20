// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json"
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

// writeKubeconfig replaces a file with a kubeconfig for a local port. It returns the variables that make programs use
// only this file.
func writeKubeconfig(path, context, address string) ([]Variable, error) {
	if strings.ContainsRune(path, os.PathListSeparator) { // programs would read two other files
		return nil, &api.Error{Code: api.CodeBadRequest, Hint: "move that folder to a path without it",
			Message: fmt.Sprintf("KUBECONFIG cannot name %s, because of the %q", path, os.PathListSeparator)}
	}

	type object = map[string]any
	config, _ := json.MarshalIndent(object{ // strings cannot fail
		"apiVersion": "v1", "kind": "Config", "current-context": context,
		"clusters": []object{{"name": context, "cluster": object{"server": "http://" + address}}},
		"users":    []object{{"name": context, "user": object{}}},
		"contexts": []object{{"name": context, "context": object{"cluster": context, "user": context}}},
	}, "", "  ")
	if err := writeFile(path, append(config, '\n')); err != nil {
		return nil, err
	}

	vars := []Variable{{"KUBECONFIG", filepath.ToSlash(path)}}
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
		return nil, nil, fmt.Errorf("make a folder for the kubeconfig: %w", err)
	}
	remove = func() { _ = os.RemoveAll(dir) } // it has no secret

	vars, err = writeKubeconfig(filepath.Join(dir, "config"), kubeContext(t.service, t.agent.Named()), at.String())
	if err != nil {
		remove()
		return nil, nil, err
	}

	// kubectl keeps a cache for each port, and the next command has another one.
	return append(vars, Variable{"KUBECACHEDIR", filepath.Join(dir, "cache")}), remove, nil
}

// kubernetesWays is ways for ProtocolKubernetes.
func (a *Access) kubernetesWays(connect string) []Way {
	run := connect + " " + a.Name + " -- "
	ways := []Way{{"kubectl", run + "kubectl auth whoami"}, {"helm", run + "helm list"}}
	if a.Local == "" {
		return ways
	}

	context := kubeContext(a.Name, a.agent)
	return append(ways,
		Way{"save a context", "kubectl config set-cluster " + context + " --server=http://" + a.Local},
		Way{"and then", "kubectl config set-context " + context + " --cluster=" + context},
		Way{"use it", "kubectl --context " + context + " auth whoami"})
}
