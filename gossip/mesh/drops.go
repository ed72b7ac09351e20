// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/qlogwriter"

	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// drops counts the datagrams that quic-go drops. quic-go reports them only as qlog events.
type drops struct{ counts *counter.Set }

var (
	_ qlogwriter.Recorder = drops{}
	_ qlogwriter.Trace    = drops{}
)

// traceDrops returns a value for quic.Config.Tracer.
func traceDrops(counts *counter.Set) func(context.Context, bool, quic.ConnectionID) qlogwriter.Trace {
	return func(context.Context, bool, quic.ConnectionID) qlogwriter.Trace { return drops{counts} }
}

func (d drops) AddProducer() qlogwriter.Recorder { return d }
func (d drops) SupportsSchemas(string) bool      { return false }
func (d drops) Close() error                     { return nil }

func (d drops) RecordEvent(event qlogwriter.Event) {
	dropped, ok := event.(qlog.PacketDropped)
	if !ok {
		return
	}
	switch dropped.Trigger {
	case qlog.PacketDropDuplicate:
		d.counts.Inc(EventDatagramDuplicate)
	case qlog.PacketDropPayloadDecryptError, qlog.PacketDropProtocolViolation, qlog.PacketDropHeaderParseError:
		d.counts.Inc(EventDatagramForged)
	case qlog.PacketDropKeysUnavailable:
		// Reordered packets of a handshake: normal.
	default:
		d.counts.Inc(EventDatagramStray)
	}
}
