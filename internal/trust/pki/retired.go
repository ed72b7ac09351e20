// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"encoding/json"
	"errors"
	"fmt"
)

// A node gets a new key whenever it joins. Before it drops the old key, it signs with it that the key is retired. So it
// can prove later, also under another root, that its earlier ID serves nobody.

// retiredText is the data of that statement.
const retiredText = "This key is retired\n"

// succeed makes s remember the earlier IDs of its node. Do not call it for a copy: the original still uses the old key.
func (s *state) succeed(old *state) error {
	s.Former = append([]string{old.id()}, old.Former[:min(len(old.Former), maxFormer-1)]...)
	s.Retired = old.Retired
	if old.Own.Certificate == nil {
		return nil // no other node knows that key
	}

	proof, err := old.signStatement([]byte(retiredText))
	if err != nil {
		return fmt.Errorf("retire the old key: %w", err)
	}
	s.Retired = append([]Statement{proof}, old.Retired[:min(len(old.Retired), maxFormer-1)]...)
	return nil
}

// ProofOfRetirement returns the proof for RetiredID that this node has given up an ID, or nil if it has none.
func (i *Identity) ProofOfRetirement(id string) []byte {
	if !i.Was(id) {
		return nil
	}

	for _, s := range i.load().Retired {
		proof, _ := json.Marshal(s) // bytes: never fails
		if retired, _ := RetiredID(proof); retired == id {
			return proof
		}
	}
	return nil
}

// RetiredID checks a result of ProofOfRetirement, and returns the ID that was given up. An ID is the hash of its key, so
// the check needs no root.
func RetiredID(proof []byte) (string, error) {
	var s Statement
	if err := json.Unmarshal(proof, &s); err != nil {
		return "", fmt.Errorf("proof of a retired key: %w", err)
	}
	if string(s.Data) != retiredText {
		return "", errors.New("the statement doesn't retire a key")
	}

	leaf, err := s.signer()
	if err != nil {
		return "", err
	}
	return idOf(leaf.RawSubjectPublicKeyInfo), nil
}
