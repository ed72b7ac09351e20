// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"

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
	p := programsFor(a.Protocol)
	var login []Variable
	if a.Account() != "" && a.Protocol == "postgres" {
		login = accountEnvPostgres(a)
	}

	if a.Local != "" {
		local := a.localEndpoint()
		vars := append(p.env(local), Variable{"CURFEW_HOST", local.host}, Variable{"CURFEW_PORT", local.port})
		if a.Protocol == api.ProtocolKubernetes {
			kube, err := a.kubeconfig.use(a.Local)
			if err != nil {
				return nil, err
			}
			vars = append(kube, vars...)
		}
		return append(vars, login...), nil
	}
	if vars := p.env(a.directEndpoint()); vars != nil && a.Address != "" && !a.otherCA {
		return append(vars, login...), nil
	}
	if problem := a.LocalProblem; problem != nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: problem.Message, Hint: problem.Hint}
	}
	return nil, &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("%s has no local port", a.Name), Hint: "run `curfew up` first"}
}
