// SPDX-License-Identifier: Apache-2.0

package heartbeat

// receiptKind describes a receipt of some protocol. Each further kind hides the use of scripts whose requests all have
// its size, so add one only together with a recording in proxy/testdata/traffic.
type receiptKind struct {
	size     int
	confirms int // the least data that makes a client send it
}

// The sizes of messages, in bytes.
const (
	tls13    = 22 // what a record adds to its payload
	tls12    = 29 // the same with AES-GCM
	minHello = 90 // of either side in TLS

	windowUpdate = 13      // HTTP/2 has one for the connection, and one for each stream
	windowStep   = 4 << 10 // Go's client updates a window after this much data, and others after more
	ping         = 17      // of HTTP/2, and also its answer

	mqttMinConnect = 14
	mqttAck        = 4 // PUBACK, PUBREC and PUBCOMP

	amqpHeader      = 8
	amqpAck         = 21 // basic.ack of AMQP 0-9-1
	amqpMinDelivery = 46

	rdpConfirm  = 19 // the server's first message, before TLS begins
	rdpFrameAck = 45 // in the graphics pipeline

	vncVersion = 12
	vncReceipt = 10 // a request for the next update, or TigerVNC's answer to a fence
)

var (
	mqttKinds = []receiptKind{{size: mqttAck}}
	amqpKinds = []receiptKind{{amqpAck, amqpMinDelivery}}
	rdpKinds  = []receiptKind{{size: rdpFrameAck + tls13}, {size: rdpFrameAck + tls12}}
	vncKinds  = []receiptKind{{size: vncReceipt}, {size: 2 * vncReceipt}}

	// TLS hides which of these protocols it carries.
	tlsKinds = []receiptKind{
		{size: mqttAck + tls13},
		{size: mqttAck + tls12},
		{amqpAck + tls13, amqpMinDelivery + tls13},
		{amqpAck + tls12, amqpMinDelivery + tls12},
		{windowUpdate + tls13, windowStep / 2}, // the two windows can take turns
		{2*windowUpdate + tls13, windowStep},
	}

	// grpcKinds has the receipts of gRPC, by what a record adds.
	grpcKinds = [...][]receiptKind{0: grpcKindsWith(0), tls13: grpcKindsWith(tls13), tls12: grpcKindsWith(tls12)}
)

func grpcKindsWith(record int) (kinds []receiptKind) {
	for _, updates := range []int{windowUpdate + record, 2*windowUpdate + record} {
		kinds = append(kinds,
			receiptKind{size: updates},
			receiptKind{size: updates + ping},
			receiptKind{size: updates + ping + record}) // the ping has a record of its own
	}
	return kinds
}

// kindsByGreetings returns the receipts that a connection can have, by the size of each side's first message. That of
// the client is 0 if the server has spoken first.
func kindsByGreetings(client, server int) []receiptKind {
	switch {
	case client == 0 && server == vncVersion:
		return vncKinds
	case client == amqpHeader:
		return amqpKinds
	case client > 0 && server == rdpConfirm:
		return rdpKinds
	case client >= minHello && server >= minHello:
		return tlsKinds
	case client >= mqttMinConnect:
		return mqttKinds
	}
	return nil
}

// kindsByPing returns the receipts of gRPC if a message and its answer show that protocol, or else nil. To measure the
// line, gRPC adds a ping to its window updates.
func kindsByPing(message, answer int) []receiptKind {
	record := answer - ping
	updates := message - answer

	isPing := record == 0 || record == tls13 || record == tls12
	hasUpdates := updates == windowUpdate || updates == 2*windowUpdate
	if isPing && hasUpdates {
		return grpcKinds[record]
	}
	return nil
}
