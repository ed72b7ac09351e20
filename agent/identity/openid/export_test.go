// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"context"
	"encoding/json"
	"time"
)

// Discover reads the discovery document once.
func (p *Provider) Discover(ctx context.Context) error { return p.discover(ctx) }

// SetTimeout changes how long a request may take, and returns how long it could take before.
func (p *Provider) SetTimeout(d time.Duration) time.Duration {
	client := p.current.Load().client
	before := client.Timeout
	client.Timeout = d
	return before
}

// ParseDeviceAnswer reads a provider's answer at the start of a device flow.
func ParseDeviceAnswer(body []byte) (DeviceAuthorization, error) {
	var a deviceAnswer
	if err := json.Unmarshal(body, &a); err != nil {
		return DeviceAuthorization{}, err
	}
	return a.authorization()
}

// RunWithFirstRetry is Run with another pause after the first failure.
func (p *Provider) RunWithFirstRetry(ctx context.Context, d time.Duration) error {
	return p.run(ctx, d)
}
