// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// An address without a port means DefaultPort, or else the port of https. An agent that the user knows always comes
// first. Otherwise somebody who blocks its port could lead the client away from its pinned key.

const httpsPort = "443"

// KnownAddress is ParseAddress for what a user has typed. It takes port 443 if the text has no port, and the user knows
// an agent or a member only there. It does not use the network.
func KnownAddress(home, text string) (Address, error) {
	usual, other, err := bothAddresses(text)
	if err == nil && usual != other && !isKnown(home, usual) && isKnown(home, other) {
		return other, nil
	}
	return usual, err
}

// FindAddress is KnownAddress for a sign-in. If the user knows both ports or neither, it is AnsweringAddress.
func FindAddress(ctx context.Context, home, text string) (Address, error) {
	usual, other, err := bothAddresses(text)
	if err != nil || isKnown(home, usual) != isKnown(home, other) {
		return KnownAddress(home, text)
	}
	return AnsweringAddress(ctx, text)
}

// AnsweringAddress is ParseAddress, but takes port 443 if the text has no port, and an agent answers only there.
func AnsweringAddress(ctx context.Context, text string) (Address, error) {
	usual, other, err := bothAddresses(text)
	if err == nil && usual != other && !isAgent(ctx, usual) && isAgent(ctx, other) {
		return other, nil
	}
	return usual, err
}

func isAgent(ctx context.Context, a Address) bool {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()

	info, _, err := askUnchecked(ctx, a)
	return err == nil && info.Providers != nil
}

// bothAddresses returns the same address twice if the text has a port.
func bothAddresses(text string) (usual, other Address, err error) {
	usual, err = ParseAddress(text)
	other, _ = parseAddress(text, httpsPort) // the error is the same
	return usual, other, err
}

func isKnown(home string, a Address) bool {
	if OpenStore(home, a).Known() {
		return true
	}

	current, err := CurrentAgent(home)
	return err == nil && current.host != a.host && OpenStore(home, current).loadCluster().lists(a)
}
