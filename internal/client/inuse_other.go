// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package client

// retryInUse calls change once: only Windows refuses to replace or remove an open file.
func retryInUse(change func() error) error { return change() }
