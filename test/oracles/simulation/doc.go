// SPDX-License-Identifier: Apache-2.0

// Package simulation simulates clusters of up to a thousand nodes in a testing/synctest bubble, with the real session tables, engines and
// memberlist. The network loses, duplicates and blocks packets. Clocks drift, and wall clocks jump. The tests check the cluster's promises
// throughout. The package contains only tests.
package simulation
