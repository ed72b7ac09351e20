// SPDX-License-Identifier: Apache-2.0

// Package tunnels tests that any TCP program behaves through Curfew as it does without. Its oracle plays random scripts
// directly and through each way in:
//
//	go test ./test/oracles/tunnels -run Direct -seed 1000 -duration 30m -timeout 1h
//	go test ./test/oracles/tunnels -run Direct -program COMMIT
package tunnels
