// SPDX-License-Identifier: Apache-2.0

package api

// DrillResult is the result of a drill.
type DrillResult struct{}
