// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package kit

// IsolateOrSkip does nothing: only Linux has namespaces, and the tests that build elsewhere don't change the host.
func IsolateOrSkip() {}

// IsolateIfPossible does nothing, like IsolateOrSkip.
func IsolateIfPossible() {}

// Outside calls fn.
func Outside(fn func() error) error { return fn() }
