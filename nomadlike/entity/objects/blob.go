package objects

import (
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BlobID names a blob: the id of the Session that has written it, and a number. It has the form of a UUID,
// which packed tables store in few bytes.
type BlobID string

const (
	blobIDForm = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
	eraDigits  = 8
	sessionLen = 23
)

// NewSessionID returns the id of a session in the era of r. It uses 48 bits of random.
func NewSessionID(r state.Reader, random uint64) string {
	return fmt.Sprintf("%s-%04x-%04x-%04x", Era(r), uint16(random>>32), uint16(random>>16), uint16(random))
}

// NewBlobID returns the id of a session's blob.
func NewBlobID(session string, number uint64) BlobID {
	return BlobID(fmt.Sprintf("%s-%012x", session, number))
}

// Valid reports whether id has the right form. Other strings must never become part of a path.
func (id BlobID) Valid() bool {
	if len(id) != len(blobIDForm) {
		return false
	}
	for i, c := range []byte(id) {
		if digit := '0' <= c && c <= '9' || 'a' <= c && c <= 'f'; blobIDForm[i] == 'x' && !digit ||
			blobIDForm[i] == '-' && c != '-' {
			return false
		}
	}
	return true
}

// Era returns the Era in which a valid id was made.
func (id BlobID) Era() string { return string(id[:eraDigits]) }

// Era names the history that a state belongs to. A restore begins a new one.
func Era(r state.Reader) string {
	history := settings.GetClusterSettings(r).ClusterID + "/" + strconv.FormatUint(state.IndexOffset(r), 10)
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(history)))
}

// Blob is data that objects or parts refer to.
type Blob struct {
	structs.Meta
	ID         BlobID `codec:"id"`
	Size       int64  `codec:"s"`
	References int    `codec:"r"`
}

// Piece is a reference to a whole blob.
type Piece struct {
	Blob     BlobID `codec:"b,omitempty"` // "" if Size is 0
	Size     int64  `codec:"s"`
	Checksum string `codec:"c,omitempty"` // of a part, in the algorithm of its object
	// Key is set if the blob is encrypted. Size is then that of the plain data.
	Key []byte `codec:"k,omitempty"`
}

// An encrypted blob is a series of packages. Each but the last has PackageSize bytes of data.
const (
	PackageSize     = 64 << 10
	packageOverhead = 32
)

// EncryptedSize returns the size of an encrypted blob with so many bytes of data.
func EncryptedSize(size int64) int64 {
	return size + (size+PackageSize-1)/PackageSize*packageOverhead
}

// BlobSize returns the size of the piece's blob.
func (p Piece) BlobSize() int64 {
	if len(p.Key) > 0 {
		return EncryptedSize(p.Size)
	}
	return p.Size
}

// Session lets one process of a server add blobs. Files are written before their record, so a file without one
// may still get it. The session says when that is impossible, and the file can be removed; no clock decides that.
type Session struct {
	structs.Meta
	ID     string           `codec:"id"`
	Server structs.ServerID `codec:"srv"`
	// The blobs with numbers from Next on, and those in Pending, can still be added.
	Next    uint64   `codec:"n"`
	Pending []uint64 `codec:"p,omitempty"`
}

var (
	blobTable    = state.NewTable("object_blobs", func(b *Blob) []string { return []string{string(b.ID)} }).Packed()
	sessionTable = state.NewTable("object_sessions", func(s *Session) []string { return []string{s.ID} })
)

// GetBlob returns a blob, or nil.
func GetBlob(r state.Reader, id BlobID) *Blob { return blobTable.Get(r, string(id)) }

// Blobs iterates over all blobs, by id.
func Blobs(r state.Reader) iter.Seq[*Blob] { return blobTable.All(r) }

// BlobCount returns the number of blobs.
func BlobCount(r state.Reader) int { return state.Len(blobTable, r) }

// BlobVersion changes with each change of a blob.
func BlobVersion(r state.Reader) state.Version { return state.VersionOf(blobTable, r) }

// BlobChanges is state.Table.Changes for blobs.
func BlobChanges(r state.Reader, f *state.Follower[Blob]) iter.Seq2[*Blob, *Blob] {
	return state.Changes(blobTable, r, f)
}

// Sessions iterates over all sessions, also those of earlier eras.
func Sessions(r state.Reader) iter.Seq[*Session] { return sessionTable.All(r) }

// OpenSession returns a session that can add blobs, or nil.
func OpenSession(r state.Reader, id string) *Session {
	if s := sessionTable.Get(r, id); s != nil && id[:eraDigits] == Era(r) {
		return s
	}
	return nil
}

func (s *Session) admits(number uint64) bool {
	return number >= s.Next || slices.Contains(s.Pending, number)
}

// Settled reports whether a blob can no longer be added. r must be at least as new as the blob's session.
func Settled(r state.Reader, id BlobID) bool {
	if !id.Valid() {
		return true
	}
	s := OpenSession(r, string(id[:sessionLen]))
	number, _ := strconv.ParseUint(string(id[sessionLen+1:]), 16, 64) // the id is valid
	return s == nil || !s.admits(number)
}

// refer adds a reference to each piece's blob. If they are fresh, it adds the blobs.
func refer(tx *state.Txn, fresh bool, pieces ...Piece) error {
	for _, p := range pieces {
		switch old := GetBlob(tx, p.Blob); {
		case p.Blob == "":
		case old != nil:
			blobTable.Put(tx, &Blob{Meta: old.Meta, ID: old.ID, Size: old.Size, References: old.References + 1})
		case !fresh:
			return structs.Changedf("The source of the copy has changed.")
		case Settled(tx, p.Blob):
			return Refuse(structs.KindUnavailable, "ServiceUnavailable",
				"The upload was interrupted by a change of the cluster, and nothing was stored. Try again.")
		default:
			blobTable.Put(tx, &Blob{ID: p.Blob, Size: p.BlobSize(), References: 1})
		}
	}
	return nil
}

func release(tx *state.Txn, pieces ...Piece) {
	for _, p := range pieces {
		if old := GetBlob(tx, p.Blob); old != nil && old.References > 1 {
			blobTable.Put(tx, &Blob{Meta: old.Meta, ID: old.ID, Size: old.Size, References: old.References - 1})
		} else if old != nil {
			blobTable.Delete(tx, string(p.Blob))
		}
	}
}

// AddBlob records a new blob that belongs to no object, and counts in no quota of S3.
func AddBlob(tx *state.Txn, p Piece) error { return refer(tx, true, p) }

// ReleaseBlob undoes AddBlob.
func ReleaseBlob(tx *state.Txn, p Piece) { release(tx, p) }

// SessionOpen adds a session. Its id must be new.
var SessionOpen = fsm.RegisterOnce(540, "object-session-open", func(tx *state.Txn, s *Session) (fsm.None, error) {
	if !NewBlobID(s.ID, 0).Valid() || sessionTable.Get(tx, s.ID) != nil {
		return fsm.None{}, structs.Errorf(structs.KindInvalid, "invalid session id %q", s.ID)
	}
	sessionTable.Put(tx, s)
	return fsm.None{}, nil
})

// SessionSettle sets Next and Pending of a session. A blob that is settled stays so.
var SessionSettle = fsm.Register(541, "object-session-settle", func(tx *state.Txn, s *Session) (fsm.None, error) {
	if old := sessionTable.Get(tx, s.ID); old != nil && s.Next >= old.Next {
		s.Server, s.Pending = old.Server, slices.DeleteFunc(s.Pending, func(n uint64) bool { return !old.admits(n) })
		sessionTable.Put(tx, s)
	}
	return fsm.None{}, nil
})

// SessionEnd removes the session with an ID, which settles all of its blobs.
var SessionEnd = fsm.Register(542, "object-session-end", func(tx *state.Txn, s *Session) (fsm.None, error) {
	sessionTable.Delete(tx, s.ID)
	return fsm.None{}, nil
})
