package membership

import (
	"errors"
	"fmt"
	"slices"
)

// SetKeys replaces the encryption keys, and can be called while gossip runs. All keys decrypt, and
// the first one encrypts. Packets in flight that use a removed key are lost, which gossip
// tolerates.
func (l *List) SetKeys(keys [][]byte) error {
	if l.keys == nil || len(keys) == 0 {
		return errors.New("gossip keys: cannot turn encryption on or off after startup")
	}

	for _, k := range keys {
		if err := l.keys.AddKey(k); err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}

	if err := l.keys.UseKey(keys[0]); err != nil {
		return fmt.Errorf("gossip key: %w", err)
	}

	for _, k := range slices.Clone(l.keys.GetKeys()) {
		if slices.ContainsFunc(keys, func(x []byte) bool { return slices.Equal(x, k) }) {
			continue
		}
		if err := l.keys.RemoveKey(k); err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}

	return nil
}
