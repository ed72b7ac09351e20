// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/control"
)

// answerExplanations lets other nodes ask about the rules of this one.
func (p *proxyProcess) answerExplanations(c *cluster.Config) {}

// offerExplanations lets operators ask about the rules.
func (p *proxyProcess) offerExplanations(c *control.Config) {}
