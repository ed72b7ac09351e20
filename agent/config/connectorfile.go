// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Connector is the content of a connector's own file.
type Connector struct {
	Join  string   `yaml:"join"`  // a token
	Name  string   `yaml:"name"`  // for a token with a pattern
	Allow []string `yaml:"allow"` // the upstreams that members may ask for
	// Processes is ProcessesRequired or ProcessesNever. If it's empty, the host tracks processes if it can.
	Processes string `yaml:"processes" oneof:"true|never"`
}

// ProcessesRequired is the value of Connector.Processes that refuses logins whose processes can't be tracked.
const ProcessesRequired = "true"

// TracksProcesses reports whether the connector's host should track processes. By default, it does if the connector
// serves the host's own sshd.
func (c Connector) TracksProcesses() bool {
	isOwnSSHD := func(upstream string) bool {
		return protocols.Usual(upstream) == ProtocolSSH && IsOnThisHost(upstream)
	}
	return c.Processes == ProcessesRequired || c.Processes == "" && slices.ContainsFunc(c.Allow, isOwnSSHD)
}

// LoadConnector reads and checks the file of a connector. Its error is Problems.
func LoadConnector(path string) (c Connector, err error) {
	text, err := readConfig(path)
	if err != nil {
		return c, err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return c, nil // the flags may have everything
	}
	d := newDocument(path, unwrapToken(string(text)))
	if top := d.parse(); top != nil {
		d.decode("", top, reflect.ValueOf(&c).Elem())
	}
	d.checkMisreadValues(&Config{}, Hooks{})
	c.Name = strings.ToLower(c.Name)
	if err := dialout.CheckName(c.Name); c.Name != "" && err != nil {
		d.wrong("name", err.Error(), "for example, web17")
	}
	if !slices.Contains([]string{"", ProcessesRequired, ProcessesNever}, c.Processes) {
		d.wrong("processes", fmt.Sprintf("expected true or never, got %q", c.Processes),
			"use never to turn off tracking, or delete this line to track processes where possible")
	}
	for i, upstream := range c.Allow {
		d.checkUpstream(fmt.Sprintf("allow[%d]", i), upstream, "22", true)
	}
	if info, err := os.Stat(path); err == nil && c.Join != "" && hasModes && info.Mode().Perm()&0o004 != 0 {
		d.wrongKey("join", "all users of this host can read the token", "run chmod 0600 "+path)
	}
	for _, p := range d.problems {
		p.Excerpt = "" // it can have the token
	}
	return c, d.problems.sorted()
}

// wrappedToken matches the key join with a token that a mail program has broken into lines, which is no valid YAML.
var wrappedToken = lazy.Regexp(`(?m)^join:[ \t\n]+curfew-[\w.-]*(?:[ \t]*\n[ \t\n]*[.-]*\w[\w.-]*(?:[ \t]+#.*|[ \t]*$))*`)

// unwrapToken puts the token on one line. All other lines keep their numbers.
func unwrapToken(text string) string {
	return wrappedToken().ReplaceAllStringFunc(lineBreaks.Replace(text), func(wrapped string) string {
		pieces, _, _ := strings.Cut(strings.TrimPrefix(wrapped, "join:"), "#")
		token := strings.Join(strings.Fields(pieces), "")
		return "join: " + token + strings.Repeat("\n", strings.Count(wrapped, "\n"))
	})
}

// topKey matches a line that begins with a key.
var topKey = lazy.Regexp(`(?m)^["']?([a-z_]+)["']?[ \t]*:`)

// IsConnectorFile reports whether a file is meant for a connector, and not for an agent. The file need not be valid.
func IsConnectorFile(path string) bool {
	text, _ := readConfig(path) // the caller learns of an error when it loads the file
	d := newDocument(path, string(text))

	ofAgent := fieldsOf(reflect.TypeFor[Config]())
	looksLikeOne := filepath.Base(path) == "connector.yaml"
	for _, match := range topKey().FindAllStringSubmatch(strings.Join(d.lines, "\n"), -1) {
		key := match[1]
		if _, known := ofAgent[key]; known && key != "name" {
			return false
		}
		looksLikeOne = looksLikeOne || min(listing.Distance(key, "join"), listing.Distance(key, "allow")) <= 1
	}
	return looksLikeOne
}

// CheckConnectorUpstream returns an error unless an address can be in Connector.Allow.
func CheckConnectorUpstream(address string) error {
	d := newDocument("", "")
	d.checkUpstream("allow", address, "22", true)
	return d.firstProblem()
}
