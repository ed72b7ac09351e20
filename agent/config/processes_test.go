// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestProcessesNeedSSHOnThisHost(t *testing.T) {
	longRun := "control_socket: /run/c.sock\nrun: /" + strings.Repeat("r", 100) + "\n"
	for _, tc := range []struct{ top, keys, want string }{
		{keys: "protocol: ssh, processes: end-on-kill"},
		{keys: "protocol: ssh, processes: end-with-session"},
		{keys: "protocol: ssh, processes: end-on-kil", want: `did you mean "end-on-kill"`},
		{keys: "protocol: tcp, processes: end-on-kill",
			want: "services[0].processes: only processes that users start over SSH"},
		{top: inCluster, keys: "protocol: ssh, processes: end-on-kill, connectors: {}"},
		{top: inCluster + "enforcement: userspace\n" + longRun, keys: "protocol: ssh, processes: end-on-kill, connectors: {}"},
		{top: "enforcement: userspace\n", keys: "protocol: ssh, processes: end-on-kill", want: "set enforcement: kernel"},
		{top: longRun, keys: "protocol: ssh, processes: end-on-kill", want: "run: the path is too long"},
		{top: longRun, keys: "protocol: ssh"},
	} {
		_, err := parseText(tc.top + "services: [{name: ssh, allow: true, upstream: '127.0.0.1:22', " + tc.keys + "}]")
		if (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s%s: got %v, want %q", tc.top, tc.keys, err, tc.want)
		}
	}
}

func TestOwnSSHHostIsTrackedByDefault(t *testing.T) {
	longRun := "control_socket: /run/c.sock\nrun: /" + strings.Repeat("r", 100) + "\n"
	for _, tc := range []struct {
		top, keys, want string
		byDefault       bool
	}{
		{keys: "upstream: '127.0.0.1:22'", want: EndOnKill, byDefault: true},
		{keys: "upstream: 'localhost:2222', protocol: ssh, spare_shared: true", want: EndOnKill, byDefault: true},
		{keys: "upstream: '[::1]:22', processes: end-on-kill", want: EndOnKill},
		{keys: "upstream: '127.0.0.1:22', processes: never"},
		{keys: "upstream: '127.0.0.1:22', protocol: tcp"},
		{keys: "upstream: '127.0.0.1:80', processes: never"},
		{keys: "upstream: '198.51.100.77:22'"},
		{keys: "upstream: 'db1.example:22'"},
		{top: inCluster, keys: "upstream: '127.0.0.1:22', connectors: {}", want: EndOnKill, byDefault: true},
		{top: inCluster, keys: "upstream: '127.0.0.1:22', connectors: {}, processes: never"},
		{top: inCluster, keys: "upstream: 'db1.example:22', connectors: {}"},
		{top: inCluster, keys: "upstream: /run/sshd.sock, protocol: ssh, connectors: {}"},
		{top: "enforcement: userspace\n", keys: "upstream: '127.0.0.1:22'"},
		{top: longRun, keys: "upstream: '127.0.0.1:22'"},
	} {
		c, err := parseText(tc.top + "services: [{name: ssh, allow: true, " + tc.keys + "}]")
		if err != nil {
			t.Fatalf("%+v: %v", tc, err)
		}
		if s := c.Services[0]; s.Processes != tc.want || s.ProcessesByDefault != tc.byDefault {
			t.Errorf("%+v: processes is %q, by default: %t", tc, s.Processes, s.ProcessesByDefault)
		}
	}
}

func TestProcessesOnAnotherHostGetAWarning(t *testing.T) {
	for _, tc := range []struct {
		upstream        string
		elsewhere, want bool // elsewhere: the file is for another host
	}{
		{upstream: "127.0.0.2:22"},
		{upstream: "[::1]:22"},
		{upstream: "db1.example:22"},
		{upstream: "198.51.100.77:22", want: true},
		{upstream: "198.51.100.77:22", elsewhere: true},
	} {
		warned := false
		hooks := Hooks{Rules: fakeRules{}, SkipFiles: tc.elsewhere, Warn: func(p *Problem) {
			warned = warned || strings.Contains(p.Error(), "services[0].upstream: this address doesn't belong to this host")
		}}

		text := "services: [{name: ssh, allow: true, protocol: ssh, processes: end-on-kill, upstream: '" + tc.upstream + "'}]"
		if _, err := parse("f.yaml", "/", []byte(text), hooks); err != nil || warned != tc.want {
			t.Errorf("%+v: warned: %v, %v", tc, warned, err)
		}
	}
}

func TestExampleOfTheSSHGuideLoads(t *testing.T) {
	c, err := parseText(blocks(t, "guides/ssh.md")[0])
	if err != nil || c.Services[0].Processes != EndOnKill {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestConnectorTracksItsOwnSSHDByDefault(t *testing.T) {
	for text, want := range map[string]bool{
		"allow: [127.0.0.1:5432, localhost:22]":     true,
		"allow: [127.0.0.1:22]\nprocesses: Never":   false,
		"allow: [127.0.0.1:2222]":                   false,
		"allow: [127.0.0.1:2222]\nprocesses: True":  true,
		"allow: [198.51.100.77:22, /run/sshd.sock]": false,
	} {
		if c, err := loadConnectorText(t, text); err != nil || c.TracksProcesses() != want {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}

	_, err := loadConnectorText(t, "allow: [127.0.0.1:22]\nprocesses: end-on-kill")
	if !strings.Contains(fmt.Sprint(err), "expected true or never") {
		t.Errorf("a node's value: %v", err)
	}
}
