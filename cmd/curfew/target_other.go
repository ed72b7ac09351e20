// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package main

// directoriesOf finds nothing, because agents run only on Linux.
func directoriesOf(string) (run, trail string) { return "", "" }
