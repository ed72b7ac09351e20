// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package config

// readableBy reports false, because no agent runs on this system.
func readableBy(string, uint32, uint32) bool { return false }
