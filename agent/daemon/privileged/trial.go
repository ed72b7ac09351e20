// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// TrialSettings reads a configuration as a reload does, and returns the settings for a dry run. It runs in root's
// command, not in the agent, and changes nothing. So credentials stands for ${CREDENTIALS_DIRECTORY} if that is not set.
func TrialSettings(path, credentials string) (content []byte, warnings []string, err error) {
	checks := hooks(func(p *config.Problem) { warnings = append(warnings, p.Error()) })
	checks.Credentials = credentials

	c, err := config.Load(path, checks)
	if err != nil {
		return nil, warnings, err
	}

	r, err := settings.New(c)
	if err != nil {
		return nil, warnings, err
	}
	services, err := signer.Load(c)
	if err != nil {
		return nil, warnings, err
	}
	r.Authorities = services.Fingerprints()

	content, err = json.Marshal(r)
	return content, warnings, err
}
