// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// asNobody runs a command under a local name that is no account.
const asNobody = "unshare --map-user=nobody "

func TestSSHTakesTheUserFromHerOwnSettings(t *testing.T) {
	t.Parallel()
	s := newAccountSite(t)
	s.mustRun("curfew ssh-config --install")

	const (
		ssh     = "ssh -F .ssh/config "
		include = "Host *\nInclude curfew/*.conf\n"
		root    = "Host prod\nUser root\n"
		isRoot  = "prod id -un | grep -x root"
		ownKeys = "-G prod | grep -x 'identitiesonly no'"
	)
	isDaemon := "-W " + s.prod.addr + " prod | grep SSH-2.0" // it has no shell
	try := func(settings, line string) {
		t.Helper()
		const quiet = "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nBatchMode yes\n"
		kit.WriteFile(t, s.Home+"/.ssh/config", quiet+settings)
		if r := s.run(s.sh("rm -f curfew/*/ssh/*-cert.pub; " + line)); r.Code != 0 {
			t.Errorf("%s with %q: %+v", line, settings, r)
		}
	}

	s.mustRun("git init -q r")
	for _, line := range []string{
		ssh + isRoot,
		ssh + "-l daemon " + isDaemon + " && ! ls curfew/*/ssh/prod@root-cert.pub",
		ssh + "-l rescue " + ownKeys,
		"scp -F .ssh/config prod:/etc/passwd a",
		"rsync -e '" + ssh + "' prod:/etc/passwd b",
		"git -c core.sshCommand='" + ssh + `' ls-remote "prod:$PWD/r"`,
		"curfew ssh-config --install >out 2>&1 && ! grep 'take precedence' out",
	} {
		try(include+root, asNobody+line)
	}
	try(include+"Host *\nUser root\n", asNobody+ssh+isRoot)
	try(include+"Host other\nUser bin\nMatch host prod\nuser=root\n", asNobody+ssh+isRoot)
	for _, other := range []string{"Host *.*", "Host * !prod", "Match exec false", "Match !host prod"} {
		try(include+other+"\nUser bin\n"+root, asNobody+ssh+isRoot)
	}
	try("Match exec false\nUser bin\n"+include+root, asNobody+ssh+isRoot)
	try(include+"Host prod\nUser daemon\n", ssh+isDaemon) // the local name is an account, too
	try(include+"Host prod\nUser bin\nHost *\nUser root\n", asNobody+ssh+ownKeys)
	try(include+"Host prod\nUser bin\n", asNobody+ssh+"prod true 2>&1 | grep 'Permission denied'")
	try(root+include, asNobody+ssh+isRoot)
	try(root+include, asNobody+ssh+"-l nobody "+ownKeys)
	try(s.earlierSettings()+root, asNobody+ssh+isRoot)

	// With one account, Curfew's User comes first.
	s.site.Reconfigure(t, "daemon, allow: 'true'", "daemon, allow: 'false'")
	try(include+root, "curfew ssh-config --install 2>&1 | grep 'take precedence'")
	try(include+"Host *\nUser bin\n", asNobody+ssh+"-G prod | grep -x 'user root'")
	try(include+root, asNobody+ssh+"-l nobody "+ownKeys)
}

// earlierSettings returns the blocks for prod in the form of the releases that certified all accounts at once.
func (s *accountSite) earlierSettings() string {
	var hosts []struct {
		Host    string
		Command string `json:"proxy_command"`
		Login   map[string]string
	}
	s.decode(&hosts, "ssh-config")

	for _, h := range hosts {
		if h.Host == "prod" {
			return fmt.Sprintf("Match originalhost prod exec %q\nMatch originalhost prod exec %q\n"+
				"IdentityFile %q\nCertificateFile %q\nHost prod\nProxyCommand %s\n", h.Login["match_exec"],
				h.Login["account_exec"], h.Login["identity_file"], h.Login["certificate_file"], h.Command)
		}
	}
	return ""
}
