// SPDX-License-Identifier: Apache-2.0

package usercmd

// OpenSSH for Windows has no ControlPersist.

func leadsSession(int) bool { return false }

func show(string, []byte) bool { return false }
