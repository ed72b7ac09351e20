// SPDX-License-Identifier: Apache-2.0

package soak

// Features of the agent that the run uses.
const (
	// proxyProtocol makes HAProxy send PROXY protocol headers, and the agents trust them.
	proxyProtocol = false
	// readinessChecks makes HAProxy ask for /readyz. Otherwise it only connects.
	readinessChecks = false
	// certificatesWatched leaves it to the agent to find renewed files. Otherwise a reload follows each renewal.
	certificatesWatched = false
	// upgrades adds "curfew upgrade" to the schedule, and kills of old proxy processes.
	upgrades = false
	// cutoffsOnFullDisk requires an answer to each kill and lock at a node with a full disk. Otherwise they may fail
	// with notStored, because the store's journal has ends of sessions, but no cutoffs. The summary counts these.
	cutoffsOnFullDisk = false
)
