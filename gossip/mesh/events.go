// SPDX-License-Identifier: Apache-2.0

package mesh

// Events that Config.Counts has.
const (
	EventLinkUp       = "link_up"
	EventLinkDown     = "link_down"     // the link that carried packets has ended
	EventLinkReplaced = "link_replaced" // after a restart or a renewed certificate, or because both nodes had dialled
	EventLinkSwept    = "link_swept"    // the peer is not trusted any more, or its certificate has expired

	EventDialFailed      = "dial_failed"
	EventHandshakeFailed = "handshake_failed"   // an incoming connection that did not become a link
	EventPeerRefused     = "peer_refused"       // Trust refused a certificate
	EventNameRefused     = "name_refused"       // another node answered than the one that was dialled
	EventHelloRefused    = "hello_refused"      // an invalid hello
	EventDuplicate       = "duplicate_refused"  // a second process with the name of a peer
	EventConnRefused     = "connection_refused" // too many incoming connections without a hello

	EventPacketQueueFull = "packet_queue_full" // the oldest packet was dropped
	EventPacketStale     = "packet_stale"      // dropped: no link in time
	EventPacketUnsent    = "packet_unsent"     // dropped: the link ended twice
	EventPacketUnread    = "packet_unread"     // dropped: Packets was full
	EventPacketRefused   = "packet_refused"    // empty, incomplete, or larger than MaxPacket
	EventStreamRefused   = "stream_refused"    // without a kind, or Streams was full

	EventJoinAccepted = "join_accepted"
	EventJoinRefused  = "join_refused" // too many at a time

	EventDatagramDuplicate = "datagram_duplicate" // a copy of an earlier datagram
	EventDatagramForged    = "datagram_forged"    // cannot be decrypted: altered, cut, or from another link
	EventDatagramStray     = "datagram_stray"     // belongs to no link and cannot begin one
)
