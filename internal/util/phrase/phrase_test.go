// SPDX-License-Identifier: Apache-2.0

package phrase

import "testing"

func TestPhrasesStayAsReleased(t *testing.T) {
	for got, want := range map[string]string{
		SessionEnded: "your session has ended", Login: "curfew login", ErrorPrefix: "error: ",
		RepeatKill: "repeat the kill", RepeatRevocation: "repeat the revocation", RepeatDrill: "repeat the drill",
		OnThatNode: "on that node", ThereWith: "there with", On: " on ", There: " there", AgentLog: "journalctl -u curfew",
		LookForStatement: "; look for the statement", UnknownRequest: "request of an unknown kind",
		Upgrading: "this node is being upgraded", Crash: "the agent has not stopped in order",
		RemovalNotStored: "the node is removed, but this node forgets it at its next restart",
		BadToken:         "the token is used up, has expired, or was made by another authority",
		OverBudget:       "used up their part of audit.max_size_mb", LocalKill: "curfew kill --local --subject NAME",
		NameTaken:  "a running member has this node's name: set another name in the configuration, or repeat the setup with --name",
		Unreported: "the proxy process of the connection has not confirmed the cancel; look for the statement at the server, and end it there",
	} {
		if got != want {
			t.Errorf("%q must stay %q: released programs or stored records depend on it", got, want)
		}
	}
}
