// SPDX-License-Identifier: Apache-2.0

// Package metrics counts the agent's events for Prometheus. It owns the registry and all metric names, which are listed
// in docs/reference/metrics.md. Its methods are safe for concurrent use.
package metrics
