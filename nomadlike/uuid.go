package nomadlike

import (
	"crypto/rand"
	"encoding/hex"
	"sync"
	"time"
	"uuid"
)

// NewUUID returns a random UUID. It must not be called by the state machine.
func NewUUID() string { return uuid.NewV4().String() }

// A run is a series of UUIDs with one prefix. It ends after runLength ids or after runTime.
const (
	runLength = 256 // one byte numbers them
	runTime   = 100 * time.Millisecond
)

// run is the present run of NewClusteredUUID.
var run struct {
	sync.Mutex
	first uuid.UUID
	began time.Time
	left  int
}

// NewClusteredUUID is NewUUID for the records that every new instance has. The ids of one run begin
// with the same four digits, so a busy server writes few nodes of a table however large it is.
// Their first six digits are unique in the run, because device names and short ids are prefixes of
// ids. Time-ordered UUIDs would collide there. The result must not be used as a secret.
func NewClusteredUUID() string {
	id := uuid.NewV4()
	run.Lock()
	defer run.Unlock()
	if run.left == 0 || time.Since(run.began) > runTime {
		run.first, run.began, run.left = id, time.Now(), runLength
	}
	run.left--
	id[0], id[1], id[2] = run.first[0], run.first[1], run.first[2]+byte(run.left)
	return id.String()
}

// NewHexID returns 32 random hexadecimal digits, the form of Keystone's ids. It must not be called
// by the state machine.
func NewHexID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return hex.EncodeToString(b[:])
}

// NewOrderedHexID is like NewHexID, but later ids sort after earlier ones. They reveal the time.
func NewOrderedHexID() string {
	id := uuid.NewV7()
	return hex.EncodeToString(id[:])
}
