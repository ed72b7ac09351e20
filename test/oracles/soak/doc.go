// SPDX-License-Identifier: Apache-2.0

// Package soak tests a bad week in an hour. Three real agents stand behind a real HAProxy. They relay PostgreSQL
// transactions, SSH and websockets, while a seeded schedule ends sessions and breaks things.
//
//	go test ./test/oracles/soak -v -seed 7 -duration 1h -pause 40ms -timeout 80m -artifacts
//
// The seed fixes the schedule, but not the timing. With -artifacts, the logs of the agents stay.
//
// # Method
//
// A run has rounds of some 40 seconds, and each round has every kind of fault and action. A step of a round begins up
// to two faults, acts while they last, and heals them. Then it waits until each connection has ended or moves data.
//
// All payload is in frames with a number, a checksum and the time of sending. Clients and upstreams write what arrives
// into a history. The steps add what they did, and what the agents promised in their answers. After each round, a judge
// reads the history. It knows nothing else, so madeup_test.go can show with made-up histories that each check can fail.
//
// # Checks
//
// No byte after an end. No frame arrives, in either direction, that was sent after the end of its session bound its
// node. A deadline binds all nodes, also one that is stopped or cut off. A kill or a lock binds the nodes that have
// acknowledged it, from the return of the command. It also binds a node that is down, if all others have acknowledged
// it. A node that is stopped or cut off must end the connections by itself when it is back. A repeated kill then binds
// it. Clients keep trying ended sessions, so a session that comes back fails this check, too.
//
// No cut without a cause, and no wrong byte. The causes are the end of the connection's session, and the death of a
// process that the connection needs. Reloads, renewals, upgrades, short stops, partitions, full disks and outages of
// the provider explain no cut. A refused connection needs a cause, too.
//
// Without a fault, all nodes confirm each kill and lock, also during an upgrade. A full disk fails none of them.
//
// A node shows a renewed certificate by itself, before a reload, an upgrade or a restart reads the files.
//
// Each kill and lock is in the audit trail, unless its answer said otherwise. The trail of each node verifies.
//
// Descriptors, goroutines and memory are level at the quiet point after each round. A new process would hide a leak,
// so one node, the elder, is never killed or upgraded. Three connections through it last for the whole run.
package soak
