// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"reflect"

	"github.com/curfew-proxy/curfew/internal/dialout"
)

// Connector is the content of a connector's own file.
type Connector struct {
	Join  string   `yaml:"join"`  // a token
	Name  string   `yaml:"name"`  // for a token with a pattern
	Allow []string `yaml:"allow"` // the upstreams that members may ask for
}

// LoadConnector reads and checks the file of a connector. Its error is Problems.
func LoadConnector(path string) (c Connector, err error) {
	text, err := readConfig(path)
	if err != nil {
		return c, Problems{{File: path, Message: err.Error()}}
	}
	d := newDocument(path, string(text))
	if top := d.parse(); top != nil {
		d.decode("", top, reflect.ValueOf(&c).Elem())
	}
	if err := dialout.CheckName(c.Name); c.Name != "" && err != nil {
		d.wrong("name", err.Error(), "for example web17")
	}
	for i, upstream := range c.Allow {
		d.checkUpstream(fmt.Sprintf("allow[%d]", i), upstream, "22", true)
	}
	return c, d.problems.sorted()
}

// CheckConnectorUpstream returns an error unless an address can be in Connector.Allow.
func CheckConnectorUpstream(address string) error {
	d := newDocument("", "")
	d.checkUpstream("allow", address, "22", true)
	return d.firstProblem()
}
