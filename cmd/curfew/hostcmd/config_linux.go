// SPDX-License-Identifier: Apache-2.0

package hostcmd

import "github.com/curfew-proxy/curfew/agent"

func init() { wasInUse = agent.WasInUse }
