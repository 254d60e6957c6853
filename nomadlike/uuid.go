package nomadlike

import (
	"crypto/rand"
	"encoding/hex"

	"github.com/google/uuid"
)

// NewUUID returns a random UUID. It must not be called by the state machine.
func NewUUID() string { return uuid.NewString() }

// NewHexID returns 32 random hexadecimal digits, the form of Keystone's ids. It must not be called
// by the state machine.
func NewHexID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return hex.EncodeToString(b[:])
}

// NewOrderedHexID is like NewHexID, but later ids sort after earlier ones. They reveal the time.
func NewOrderedHexID() string {
	id := uuid.Must(uuid.NewV7()) // crypto/rand never fails
	return hex.EncodeToString(id[:])
}
