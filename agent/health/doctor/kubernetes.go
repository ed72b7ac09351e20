// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/kubeapi"
)

// kubernetesDoctor is the user and the group of the check. No person can have this name, because it lacks a provider.
const kubernetesDoctor = kubeapi.Prefix + "doctor"

const (
	seeKubectlGuide = "see docs/guides/kubectl.md"
	maxReview       = 64 << 10 // bytes of an answer
)

// review is the answer to a SelfSubjectReview, or the Status of its failure.
type review struct {
	Kind, Message string
	Status        json.RawMessage // a word in a Status

	code     int
	userName string
}

// checkKubernetes asks an API server who the agent is while it impersonates.
func (d *Doctor) checkKubernetes(ctx context.Context, s *config.Service) []api.Check {
	c := api.Check{Name: "kubernetes " + s.Name}
	file := s.Kubernetes.TokenFile
	token := d.Settings.Load().Password(file)
	if token == "" {
		c.Detail = "the agent has no token"
		c.Hint = "fix " + file + "; to see what's wrong with it, run: curfew status"
		return []api.Check{c}
	}

	answer, err := d.reviewSelf(ctx, s, token)
	isTooOld := answer.code == http.StatusNotFound && answer.Kind == "Status" // before 1.28; it checks the login first
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		c.Detail = err.Error()
		c.Hint = "upstream_tls needs the Kubernetes cluster's CA as ca, and may need server_name: kubernetes"
	case err != nil:
		c.Detail = err.Error()
		c.Hint = api.HintUpstream
	case answer.code == http.StatusUnauthorized:
		c.Detail = "the cluster rejected the token because it expired, was deleted, or belongs to another cluster"
		c.Hint = "put a new token in " + file + "; " + seeKubectlGuide
	case answer.code == http.StatusForbidden:
		c.Detail = "the token works, but impersonation doesn't: " + answer.Message
		c.Hint = "its account must be able to impersonate users, groups, and userextras/curfew-session, " +
			"and every resourceNames list must include " + kubernetesDoctor + "; " + seeKubectlGuide
	case answer.userName == kubernetesDoctor || isTooOld:
		c.OK = true
		c.Detail = "the token works and is allowed to impersonate"
	case answer.userName != "":
		c.Detail = "the server ignores impersonation, so every user would act as " + answer.userName
		c.Hint = "set upstream to the API server itself, not to a proxy in front of it"
	default:
		c.Detail = fmt.Sprintf("the server doesn't respond like Kubernetes: status %d", answer.code)
		c.Hint = "set upstream to the API server's address, which kubectl cluster-info prints"
	}

	c.Detail = strings.ReplaceAll(c.Detail, token, "TOKEN") // a server can quote the request
	return []api.Check{c}
}

func (d *Doctor) reviewSelf(ctx context.Context, s *config.Service, token string) (answer review, _ error) {
	conn, err := d.Relay.DialUpstream(ctx, s.Name) // the end of ctx closes it
	if err != nil {
		return answer, err
	}
	defer conn.Close()

	request, err := http.NewRequest(http.MethodPost,
		"https://"+s.KubernetesHost()+"/apis/authentication.k8s.io/v1/selfsubjectreviews",
		strings.NewReader(`{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}`))
	if err != nil {
		return answer, fmt.Errorf("create the request: %w", err)
	}
	request.Header.Set("Content-Type", "application/json")
	kubeapi.Impersonate(request.Header, token,
		kubeapi.User{Name: kubernetesDoctor, Groups: []string{kubernetesDoctor}, Session: "doctor"})

	if err := request.Write(conn); err != nil {
		return answer, fmt.Errorf("send the request: %w", err)
	}
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxReview)), request)
	if err != nil {
		return answer, fmt.Errorf("read the response: %w", err)
	}

	// Any other body leaves the fields empty.
	var status struct{ UserInfo struct{ Username string } }
	_ = json.NewDecoder(response.Body).Decode(&answer)
	_ = json.Unmarshal(answer.Status, &status)

	answer.code = response.StatusCode
	answer.userName = status.UserInfo.Username
	return answer, nil
}
