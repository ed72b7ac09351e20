// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package kit

// Isolate does nothing: only Linux has network namespaces.
func Isolate() {}
