package gossip

import (
	"bytes"
	"errors"
	"slices"
)

// SetKeys replaces the keys. The first one encrypts, and all of them decrypt. It fails for a pool
// that was started without a key.
func (p *Pool) SetKeys(keys [][]byte) error {
	if p.keyring == nil || len(keys) == 0 {
		return errors.New("gossip: encryption cannot be turned on or off while the agent runs")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range keys {
		if err := p.keyring.AddKey(key); err != nil {
			return err
		}
	}
	// RemoveKey shifts the keys within a slice that readers may hold, unless it removes the last one.
	// UseKey moves a key to the front of a new slice.
	for _, key := range slices.Backward(keys) {
		if p.beginsWith(keys) {
			break
		}
		if err := p.keyring.UseKey(key); err != nil {
			return err
		}
	}
	all := p.keyring.GetKeys()
	for i := len(all) - 1; i >= len(keys); i-- {
		if err := p.keyring.RemoveKey(all[i]); err != nil {
			return err
		}
	}
	return nil
}

func (p *Pool) beginsWith(keys [][]byte) bool {
	all := p.keyring.GetKeys()
	return len(all) >= len(keys) && slices.EqualFunc(all[:len(keys)], keys, bytes.Equal)
}

// keys returns the keys, or nil without encryption.
func (p *Pool) keys() [][]byte {
	if p.keyring == nil {
		return nil
	}
	return p.keyring.GetKeys()
}
