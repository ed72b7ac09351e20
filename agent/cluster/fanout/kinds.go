// SPDX-License-Identifier: Apache-2.0

package fanout

// Kind is the first byte of a request. This list is closed: a new question has a topic instead.
type Kind byte

// The kinds. Number 6 is not free: earlier releases answer it.
const (
	KindForward     Kind = 1  // answer an HTTP request about a sign-in
	KindStatus      Kind = 2  // return the status
	KindSign        Kind = 3  // renew certificates
	KindPromote     Kind = 4  // become an authority
	KindRemove      Kind = 5  // store removals of other nodes
	KindAppKey      Kind = 7  // return the key for tokens to web applications
	KindMembers     Kind = 8  // return the members, unless the asking node knows the same
	KindSCIM        Kind = 9  // answer a question about provisioned users and groups
	KindConnections Kind = 10 // return live connections
	KindUnstored    Kind = 11 // return why an order could not be stored
	KindRecords     Kind = 12 // take, compare and return records of members
	KindGrant       Kind = 13 // renew the lease of the asking node
	KindConnector   Kind = 14 // issue a certificate to a connector
	KindDeposit     Kind = 15 // hold secrets of stopped nodes
	KindTickets     Kind = 16 // return the tickets of the secrets that this node waits for
	KindTakeSecret  Kind = 17 // take back such a secret
	KindOrder       Kind = 18 // stop and report the statements of an order, or end one connection
	KindStopped     Kind = 19 // take the proof that an earlier ID of the asking node is retired

	kindTopic Kind = 20 // a topic and a line break follow
)
