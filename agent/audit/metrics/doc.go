// SPDX-License-Identifier: Apache-2.0

// Package metrics counts events of the agent for Prometheus. It owns the registry and the names of all metrics: see
// docs/reference/metrics.md. Its methods are safe for concurrent use.
package metrics
