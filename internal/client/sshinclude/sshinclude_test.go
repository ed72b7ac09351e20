// SPDX-License-Identifier: Apache-2.0

package sshinclude

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func FuzzRemoveUndoesAdd(f *testing.F) {
	for _, content := range []string{"", "\n", "User me", "Host a\r\n  User b\r\n", byteOrderMark + "Host a\n", "# \xe9\n",
		"Host a\n  " + Line + "\n", "#" + Line + "\n"} {
		f.Add(content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		if withoutInclude(content) != content {
			t.Skip("it has our lines")
		}
		added := withInclude(content, true)
		if !includes(added) || withInclude(added, true) != added || withoutInclude(added) != content {
			t.Errorf("%q became %q, and then %q", content, added, withoutInclude(added))
		}
	})
}

func TestWhereTheIncludeGoes(t *testing.T) {
	const own = addedComment + "\n" + Line + "\n"
	for content, want := range map[string]string{
		"Host a\r\n":                           strings.ReplaceAll(own, "\n", "\r\n") + "Host a\r\n",
		byteOrderMark + "Host a":               byteOrderMark + own + "Host a",
		"Host a\n" + own:                       own + "Host a\n", // there, it was for one host
		"Host a\n User b\nHost *\n" + own:      "",
		"include=x \"~/.ssh/" + pattern + "\"": "",
	} {
		if want == "" {
			want = content
		}
		if got := withInclude(content, true); got != want {
			t.Errorf("%q became %q, want %q", content, got, want)
		}
	}
}

func change(path string, do func(*Config) error) error {
	c, err := Read(path)
	if err != nil {
		return err
	}
	return do(c)
}

func TestLinksAndModesStay(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.WriteFile("dotfile", []byte("User me"), 0o640), os.Link("dotfile", "hard"),
		os.Symlink("dotfile", "config"))
	if err != nil {
		t.Fatal(err)
	}
	before, _ := os.Stat("dotfile")

	err = change("config", (*Config).Add)
	if got, _ := os.ReadFile("hard"); err != nil || !includes(string(got)) {
		t.Errorf("after Add: %q, %v", got, err)
	}

	err = change("config", (*Config).Remove)
	got, _ := os.ReadFile("hard")
	after, _ := os.Stat("config")
	files, _ := filepath.Glob("*")
	if err != nil || string(got) != "User me" || !os.SameFile(before, after) || len(files) != 3 {
		t.Errorf("after Remove: %q in %v, %v", got, files, err)
	}
}

func TestOnlyACreatedFileIsDeleted(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, stays := range map[string]bool{"missing": false, "empty": true} {
		err := errors.Join(change(path, (*Config).Add), change(path, (*Config).Remove))
		if _, gone := os.Stat(path); err != nil || (gone == nil) != stays {
			t.Errorf("%s: %v, %v", path, err, gone)
		}
	}
}

func TestFilesThatAreLeftAlone(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.WriteFile("nix", []byte("User me"), 0o444), os.WriteFile("wide", []byte("\xff\xfeU\x00"), 0o600),
		os.Symlink("nowhere", "link"), os.WriteFile("cut", nil, 0o600), os.WriteFile("cut"+backupSuffix, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	reasons := map[string]string{"nix": "read-only", "wide": "UTF-16", "link": "missing", "cut": "interrupted"}
	for path, want := range reasons {
		before, _ := os.ReadFile(path)
		err := change(path, (*Config).Add)
		if after, _ := os.ReadFile(path); !strings.Contains(fmt.Sprint(err), want) || string(after) != string(before) {
			t.Errorf("%s: %v, and it has %q", path, err, after)
		}
	}
}

func TestOverlaps(t *testing.T) {
	c := Config{content: "Host mine\n User a\nHost *\n" + Line + "\n User b\nHost prod\n User c\nHost old\n" +
		" ProxyCommand curfew connect --stdio old\nHost ssh.* !ssh.b\n HostName x\nHost quiet\n ForwardAgent yes\n"}
	got := fmt.Sprint(c.Overlaps([]string{"mine", "prod", "old", "ssh.a", "ssh.b", "quiet"}, func(string) bool { return false }))
	if want := "[{7 prod false} {9 old true} {11 ssh.a false}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLaterUserInPatterns(t *testing.T) {
	const block = `Match host "ssh.*,!ssh.*.*,!* *,!*'*" exec "curfew ssh-certificate --agent gw %h"` +
		"\n CertificateFile x\n"
	dir := t.TempDir()
	settings := "Host ssh.one\n User only\n" + block + "Host *\n User deploy\n"
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}

	for host, want := range map[string]string{"ssh.two": "deploy", "ssh.one": "", "ssh.example.com": ""} {
		if got := strings.Join(ReadOwn(dir, "").LaterUsers(host), " "); got != want {
			t.Errorf("%s: got %q, want %q", host, got, want)
		}
	}
}

// ssh can skip the included file, and then takes the last User.
func TestLaterUserAfterAConditionalInclude(t *testing.T) {
	const (
		block = `Match host prod exec "curfew ssh-certificate --agent gw %h"` + "\n CertificateFile x\n"
		work  = "Match exec on-vpn\n Include work\n"
		last  = "Host prod\n User deploy\n"
	)

	for _, included := range []string{"User bin\n", "Host prod\n User bin\n"} {
		for settings, want := range map[string]string{
			work + block + last:                         "deploy",
			block + work + last:                         "bin deploy",
			"Match all\n Include work\n" + block + last: "", // that is no condition
		} {
			dir := t.TempDir()
			for name, content := range map[string]string{"config": settings, "work": included} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			if got := strings.Join(ReadOwn(dir, "").LaterUsers("prod"), " "); got != want {
				t.Errorf("%q with %q: got %q, want %q", settings, included, got, want)
			}
		}
	}
}

func TestHashedHostsAreFoundUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		const hashed = "|1|Y5VjwEqRMpf9qyBZMWgd5g5NPPI=|wu2WKJ/NuCC0FksYGO2P5sSsDlE=" // by ssh-keygen -H
		if !isKnownAs(hashed, "web1") || isKnownAs(hashed, "web2") {
			t.Error("the hash must match web1 alone")
		}
	})
}
