// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/url"
	"strings"
	"time"
)

// OPA is an outside policy engine: Open Policy Agent, or another server with its data API. The agent asks it if the service's own
// policy allows a connection.
type OPA struct {
	URL       string        `yaml:"url" required:"true"`     // of the document with the decision: https://HOST/v1/data/PACKAGE/RULE
	Timeout   time.Duration `yaml:"timeout" min:"10ms"`      // of a request; without an answer, the connection is refused
	Cache     time.Duration `yaml:"cache"`                   // for which a permission is remembered; 0: not at all
	TokenFile string        `yaml:"token_file" file:"token"` // none: requests are not authenticated
	CAFile    string        `yaml:"ca_file" file:"ca"`       // none: the system's
	// PerRequest makes the agent ask about each request to a web application, and not about connections.
	PerRequest bool `yaml:"per_request"`
	// Revalidate says how often the agent asks again about open connections.
	Revalidate Revalidate `yaml:"revalidate"`
}

// Limits on policy engines.
const (
	maxOPATimeout = 10 * time.Second
	maxOPACache   = time.Hour
)

func (d *document) checkOPA(key string, o *OPA) {
	if o == nil {
		return
	}
	const hint = "for example, https://opa.example.com/v1/data/curfew/allow"
	d.checkSource(key+".url", o.URL, "a valid decision URL", hint)
	if u, err := url.Parse(o.URL); err == nil && o.URL != "" && !strings.Contains(u.Path, "/v1/data/") {
		d.wrong(key+".url", fmt.Sprintf("%q is not a document in OPA's data API", o.URL), hint)
	}
	if o.Timeout > maxOPATimeout {
		d.wrong(key+".timeout", fmt.Sprintf("%s is too long: connections have "+
			"to wait for it", o.Timeout), fmt.Sprintf("the maximum is %s", maxOPATimeout))
	}
	d.checkOPARevalidate(key+".revalidate", o)
	if o.Cache > maxOPACache {
		d.wrong(key+".cache", fmt.Sprintf("%s is too long: the engine can't withdraw its permission in "+
			"the meantime", o.Cache), fmt.Sprintf("the maximum is %s", maxOPACache))
	}
}

func (d *document) checkOPARevalidate(key string, o *OPA) {
	if every := o.Revalidate.Every; every != 0 && every < time.Second {
		d.wrong(key+".every", fmt.Sprintf("%s is too short", every), "use at least 1s, or 0s to query the engine "+
			"only after a change")
	}

	hasGrace := d.keys[key+".grace"] != nil && o.Revalidate.Grace != 0
	if hasGrace && o.Revalidate.Every == 0 {
		d.warnOf(key+".grace", "has no effect with every: 0s, so connections can outlast an outage of any length",
			"set an interval such as every: 30s, or remove grace")
	}

	least := min(o.Timeout, maxOPATimeout) + time.Second
	if grace := o.Revalidate.Grace; grace != 0 && grace < least {
		d.wrong(key+".grace", fmt.Sprintf("%s is too short: connections would close while the engine is "+
			"still responding", grace),
			fmt.Sprintf("use at least %s (one second more than the timeout), or 0s for no limit", least))
	}
}
