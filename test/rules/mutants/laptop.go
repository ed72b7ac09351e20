// SPDX-License-Identifier: Apache-2.0

package main

var inPlainSSHName = []string{"./test/suites/fleet", "-run", "PlainSSHName"}

// laptopMutants has the promises about the user's own programs.
var laptopMutants = []mutant{
	{"laptop: the plain name for ssh is lost", "internal/client/sshnames.go",
		"both = append(both, alias)", "", inPlainSSHName},
	{"laptop: a plain name at another node is lost", "internal/client/names.go",
		"!isListed && len(nodes) == 1", "!isListed && len(nodes) < 0", inPlainSSHName},
	{"laptop: status advises what is done", "cmd/curfew/usercmd/access.go",
		"!slices.ContainsFunc(installed, covers)", "!slices.ContainsFunc(installed[:0], covers)", inPlainSSHName},
	{"laptop: the reason is a staircase", "cmd/curfew/usercmd/sshterminal.go",
		"return rawLines{file}", "return file", []string{"./test/oracles/tunnels", "-run", "Staircase"}},
	{"laptop: Helm finds a closed port", "internal/client/serve.go",
		"p.tellEnd(ended)", "p.stop()", []string{"./test/suites/kubernetes", "-run", "Kubernetes/kill_under"}},
	{"laptop: the JavaScript library refuses the kubeconfig", "internal/client/kubernetes.go",
		`"insecure-skip-tls-verify": true`, `"insecure-skip-tls-verify": false`,
		[]string{"./test/suites/kubernetes", "-run", "Kubernetes/JavaScript"}},
}
