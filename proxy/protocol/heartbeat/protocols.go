// SPDX-License-Identifier: Apache-2.0

package heartbeat

// receiptKind describes a receipt of some protocol. Each further kind hides the use of programs whose messages all have
// its size, so add one only for a real client, and only for connections that show its protocol.
type receiptKind struct {
	size     int
	confirms int // the least data that makes a client send it
}

// The sizes of messages, in bytes.
const (
	tls13    = 22 // what a record adds to its payload
	tls12    = 29 // the same with AES-GCM
	minHello = 90 // of either side in TLS

	windowUpdate   = 13       // HTTP/2 has one for the connection, and one for each stream
	windowStep     = 4 << 10  // Go's client updates a window after this much data
	nodeWindowStep = 32 << 10 // the same for Node
	ping           = 17       // of HTTP/2, and also its answer

	mqttMinConnect   = 14
	mqttMinSubscribe = 8
	mqttAck          = 4 // PUBACK, PUBREC and PUBCOMP; also the shortest CONNACK
	mqttSubAck       = 6 // for one topic in version 5; earlier ones have a byte less

	amqpOpen   = 13 // channel.open of AMQP 0-9-1
	amqpOpenOK = 16
	amqpAck    = 21

	rdpConfirm  = 19 // the server's first message, before TLS begins
	rdpFrameAck = 45 // in the graphics pipeline

	vncVersion = 12
	vncReceipt = 10 // a request for the next update, or TigerVNC's answer to a fence
)

// The server's last turn in which a protocol can show its start-up. The handshake of TLS can take two turns.
const (
	mqttStartUp = 4
	amqpStartUp = 7
)

// The two windows of HTTP/2 can take turns, so a single update confirms half a step.
var (
	nodeKinds = []receiptKind{{windowUpdate, nodeWindowStep / 2}, {2 * windowUpdate, nodeWindowStep}}

	plainKinds = append([]receiptKind{{size: mqttAck}}, nodeKinds...)

	// Node sends a request with its greeting, so its plain connection can look like TLS.
	tlsKinds = append([]receiptKind{
		{windowUpdate + tls13, windowStep / 2},
		{2*windowUpdate + tls13, windowStep},
		{2*windowUpdate + 2*tls13, windowStep},
	}, nodeKinds...)

	rdpKinds = []receiptKind{{size: rdpFrameAck + tls13}, {size: rdpFrameAck + tls12}}
	vncKinds = []receiptKind{{size: vncReceipt}, {size: 2 * vncReceipt}}
)

// wrappedKinds has the receipts of the protocols that can come with or without TLS.
type wrappedKinds struct {
	record           int // what TLS adds to each message
	mqtt, amqp, grpc []receiptKind
}

var wrappings = []*wrappedKinds{wrap(0), wrap(tls13), wrap(tls12)}

func wrap(record int) *wrappedKinds {
	w := &wrappedKinds{record: record}
	w.mqtt = append([]receiptKind{{size: mqttAck + record}}, tlsKinds...) // HTTP/2 can begin with the same sizes
	w.amqp = []receiptKind{{size: amqpAck + record}}

	for _, updates := range []int{windowUpdate + record, 2*windowUpdate + record} {
		w.grpc = append(w.grpc,
			receiptKind{size: updates},
			receiptKind{size: updates + ping},
			receiptKind{size: updates + ping + record}) // the ping has a record of its own
	}
	return w
}

// kindsByGreetings returns the receipts that a connection can have, by the size of each side's first message. That of
// the client is 0 if the server has spoken first.
func kindsByGreetings(client, server int) []receiptKind {
	switch {
	case client == 0 && server == vncVersion:
		return vncKinds
	case client > 0 && server == rdpConfirm:
		return rdpKinds
	case mayBeTLS(client, server):
		return tlsKinds
	case client >= mqttMinConnect:
		return plainKinds
	}
	return nil
}

// mayBeTLS reports whether both sides' first messages are long enough for TLS.
func mayBeTLS(client, server int) bool { return client >= minHello && server >= minHello }

// kindsByExchange returns the receipts of the protocol that a later message and its answer show, or nil. Turn counts the
// server's turns from 1.
func kindsByExchange(tls bool, turn, message, answer int) []receiptKind {
	for _, w := range wrappings {
		if w.record > 0 && !tls {
			break
		}

		asked := message - w.record
		answered := answer - w.record
		likeMQTT := asked >= mqttMinSubscribe && answered >= mqttAck && answered <= mqttSubAck

		switch {
		case answered == ping && (asked == windowUpdate+ping || asked == 2*windowUpdate+ping):
			return w.grpc // it adds a ping to its window updates, to measure the line
		case turn <= amqpStartUp && asked == amqpOpen && answered == amqpOpenOK:
			return w.amqp
		case turn <= mqttStartUp && w.record > 0 && likeMQTT:
			return w.mqtt
		}
	}
	return nil
}
