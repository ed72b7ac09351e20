// SPDX-License-Identifier: Apache-2.0

package mesh

import "math/big"

// sweep ends the links whose peers are not trusted any more. It replaces the links that were made with an older
// certificate of this node.
func (m *Mesh) sweep() {
	for _, l := range m.allLinks() {
		if _, err := m.verify(l.chain); err != nil {
			m.counts.Inc(EventLinkSwept)
			l.refuseFor(err)
			m.log.Warn("link closed: peer is not trusted", "addr", l.conn.RemoteAddr().String(), "err", err)
		}
	}
	own, err := m.trust.Certificate()
	if err != nil {
		return // this node was removed; its dials report that, too
	}
	for _, l := range m.liveLinks() {
		if own.Leaf.SerialNumber.Cmp(l.own.SerialNumber) > 0 {
			l.peer.refresh()
		}
	}
}

// age orders the links between two nodes by their certificates. It is the sum of the serial numbers, which is the same at
// both ends.
func (l *link) age() *big.Int {
	return new(big.Int).Add(l.own.SerialNumber, l.chain[0].SerialNumber)
}
