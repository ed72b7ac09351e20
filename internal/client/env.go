// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Variable is an environment variable.
type Variable struct{ Name, Value string }

// Env returns environment variables with which programs reach the service. Without `curfew up`, only programs for PostgreSQL can, if the
// service has an address of its own. Otherwise, the error is an *api.Error with a hint. For Kubernetes, Env also
// writes the kubeconfig that the variables name.
func (a *Access) Env() ([]Variable, error) {
	if a.Missing != "" {
		return nil, stepUp(a.Service)
	}
	p := programsOf(a.Service)
	var login []Variable
	if a.Account() != "" && p.accountEnv != nil {
		login = p.accountEnv(a)
	}

	if a.Local != "" {
		host, port, _ := net.SplitHostPort(a.Local) // of a listener
		vars := []Variable{{"CURFEW_HOST", host}, {"CURFEW_PORT", port}}
		if p.env != nil {
			vars = append(p.env(host, port), vars...)
		}
		if a.Protocol == api.ProtocolKubernetes {
			kube, err := a.kubeconfig.use(a.Local)
			if err != nil {
				return nil, err
			}
			vars = append(kube, vars...)
		}
		return append(vars, login...), nil
	}
	if p.directEnv != nil && a.Address != "" && !a.otherCA {
		host, port := a.direct()
		return append(p.directEnv(host, port, a.files), login...), nil
	}
	if problem := a.LocalProblem; problem != nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: problem.Message, Hint: problem.Hint}
	}
	return nil, &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("%s has no local port", a.Name), Hint: "run `curfew up` first"}
}
