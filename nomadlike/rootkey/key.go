// Package rootkey encrypts a server's log and snapshots.
//
// All servers of a cluster have the same root key, in a file outside Raft. It encrypts the server's
// own data keys, which encrypt the data. So a rotation rewrites two small files, and the old root key
// then opens nothing on the disk. Whole entries are encrypted, so no new secret can be overlooked.
package rootkey

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// Size is the length of all keys in bytes.
const Size = chacha20poly1305.KeySize

// Key is a root key.
type Key struct {
	// Serial is 1 for a cluster's first key, and rises with each rotation. A new server uses a key of
	// its own with the serial 0 until it has the cluster's.
	Serial uint64 `codec:"n" json:"serial"`
	Secret []byte `codec:"s" json:"secret"`
}

// Next returns a new random key that supersedes k.
func (k Key) Next() Key { return Key{k.Serial + 1, random(Size)} }

// String returns the name of the key, which is no secret. It is "" if the key is not a cluster's.
func (k Key) String() string {
	if k.Serial == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%.4x", k.Serial, sha256.Sum256(k.Secret))
}

// supersedes orders all keys, so that servers agree even after two rotations at the same time.
func (k Key) supersedes(old Key) bool {
	return k.Serial > 0 && cmp.Or(cmp.Compare(k.Serial, old.Serial), bytes.Compare(k.Secret, old.Secret)) > 0
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// Encrypt appends the encryption of plain to dst. key must have Size bytes. Decrypt needs the same
// label. The cipher is XChaCha20-Poly1305, whose random nonces do not repeat in any number of calls.
func Encrypt(dst, key, plain, label []byte) []byte {
	aead, _ := chacha20poly1305.NewX(key)
	nonce := random(chacha20poly1305.NonceSizeX)
	return aead.Seal(append(dst, nonce...), nonce, plain, label)
}

var errDecrypt = errors.New("cannot decrypt: the key is wrong or the data has changed")

// Decrypt reverses Encrypt.
func Decrypt(key, sealed, label []byte) ([]byte, error) {
	const n = chacha20poly1305.NonceSizeX
	if aead, err := chacha20poly1305.NewX(key); err == nil && len(sealed) >= n {
		if plain, err := aead.Open(nil, sealed[:n], sealed[n:], label); err == nil {
			return plain, nil
		}
	}
	return nil, errDecrypt
}
