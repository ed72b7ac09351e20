// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package cli

func socketOf(string) string { return "" }
