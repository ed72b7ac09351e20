// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// portChoices has the values of up --port, by service.
type portChoices map[string]int

func parsePortChoices(values []string) (portChoices, error) {
	choices := portChoices{}
	for _, value := range values {
		service, port, _ := strings.Cut(strings.ToLower(value), "=")
		number, err := strconv.ParseUint(port, 10, 16)
		isNumber := err == nil && number > 0
		if service == "" || !isNumber && port != "auto" {
			return nil, cli.Usage("--port %q: expected SERVICE=PORT with a port from 1 to 65535, or SERVICE=auto", value)
		}
		if _, isRepeated := choices[service]; isRepeated {
			return nil, cli.Usage("--port specifies %q twice; a service can only have one port", service)
		}

		choices[service] = client.AnyPort
		if isNumber {
			choices[service] = int(number)
		}
	}
	return choices, nil
}

func (a *app) warnOfUsualPort(service string, port int) {
	if warning := client.UsualPortWarning(service, port); warning != "" {
		a.Warnf("%s", warning)
	}
}

// choosePorts stores the ports that the user has chosen.
func (a *app) choosePorts(ctx context.Context, host string, values []string) error {
	choices, err := parsePortChoices(values)
	if err != nil || len(choices) == 0 {
		return err
	}

	agent, err := a.upAgent(ctx, host)
	if err != nil {
		return err
	}
	stored, err := agent.ChoosePorts(ctx, choices)
	if err != nil {
		return withExitCode(err)
	}
	for _, service := range slices.Sorted(maps.Keys(stored)) {
		a.warnOfUsualPort(service, stored[service])
	}

	// Each question makes a running curfew up move its ports.
	for range moveQuestions {
		running, err := runningUp(ctx, agent)
		if err != nil || running == nil || !hasOldPort(running, stored) {
			return err
		}
	}
	return cli.Hint(errors.New("your choice was saved, but the running curfew up is still using the old port"),
		"run `curfew down`, then start it again: curfew up%s", cli.Option("agent", a.Given("agent")))
}

// moveQuestions is how often curfew up is asked for a moved port. While it waits for a far agent, it answers each
// question after a second, with the old ports.
const moveQuestions = 15

func hasOldPort(running *client.Up, chosen map[string]int) bool {
	for service, port := range chosen {
		_, open, _ := net.SplitHostPort(running.Services[service])
		if open != "" && open != strconv.Itoa(port) {
			return true
		}
	}
	return false
}

// maxProblems is the number of problems with ports that a command prints.
const maxProblems = 10

// warnOfPorts prints the problems of local ports.
func (a *app) warnOfPorts(problems ...client.Problem) {
	for _, p := range problems[:min(len(problems), maxProblems)] {
		fmt.Fprintln(a.Err, "warning:", display.Clean(p.Message))
		if p.Hint != "" {
			fmt.Fprintln(a.Err, "hint:", display.Clean(a.Aim(p.Hint)))
		}
	}

	if more := len(problems) - maxProblems; more > 0 {
		fmt.Fprintf(a.Err, "warning: %d more ports have problems; use -o json to list them all\n", more)
	}
}

// problemsOfUp returns why some or all ports of `curfew up` do not work.
func problemsOfUp(up client.Up) (problems []client.Problem) {
	if up.AgentProblem != nil {
		problems = append(problems, *up.AgentProblem)
	}
	for _, service := range slices.Sorted(maps.Keys(up.Problems)) {
		problems = append(problems, up.Problems[service])
	}
	return problems
}

// localProblems returns why the ports of some services do not work.
func localProblems(list ...client.Access) (problems []client.Problem) {
	for _, s := range list {
		if s.LocalProblem != nil {
			problems = append(problems, *s.LocalProblem)
		}
	}
	return problems
}
