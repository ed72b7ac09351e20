// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package fakesettings makes settings for the parts of an agent, without a file.
package fakesettings

import (
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// Of returns the settings of an agent that has started with c.
func Of(c config.Config) *settings.Live { return settings.NewLive(&settings.Proxy{Config: &c}) }
