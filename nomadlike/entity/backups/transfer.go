package backups

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file has the messages between a host and the servers during a backup or restore. A host sees plain
// chunks and their sums, and no key or credential of the target.

const (
	// ChunkSize is the length of a chunk in bytes. Only the last one of a disk may be shorter.
	ChunkSize = 4 << 20
	// MaxBytes limits the size of all disks of an instance, so that a list of its chunks fits into a message.
	MaxBytes = 4 << 40
	// MaxDisks limits the disks of an instance.
	MaxDisks = 26
)

// DamagedText is the error of a restore that cannot read its backup. Users may see it.
const DamagedText = "the backup is damaged"

// Sum is the SHA-256 of a chunk.
type Sum = [sha256.Size]byte

// The methods that a host calls. Each takes a Request. MethodCommit is a stream of them, whose Data together
// are an encoded Result; one without Data ends it.
const (
	MethodPlan   = "Backup.Plan"   // returns a Plan
	MethodHas    = "Backup.Has"    // returns Reply.Has for Sum
	MethodPut    = "Backup.Put"    // stores Data
	MethodGet    = "Backup.Get"    // returns Reply.Data for Sum
	MethodCheck  = "Backup.Check"  // is MethodGet without the data
	MethodCommit = "Backup.Commit" // writes the manifest
)

// Work names what a host executes: an operation of an instance, or a job of a volume.
type Work struct {
	OperationID structs.OperationID `codec:"o,omitempty"`
	VolumeID    structs.VolumeID    `codec:"v,omitempty"`
	Job         uint64              `codec:"j,omitempty"`
}

// Request is a call of the host that executes a backup or restore.
type Request struct {
	Work
	HostID structs.HostID `codec:"h"`
	Sum    []byte         `codec:"s,omitempty"`
	Data   []byte         `codec:"d,omitempty"`
}

// Reply answers a Request about a chunk.
type Reply struct {
	Has  bool   `codec:"h,omitempty"`
	Data []byte `codec:"d,omitempty"`
}

// Plan says what a host has to read or write.
type Plan struct {
	// Wait tells the host to ask again, because the folder is being pruned.
	Wait bool `codec:"w,omitempty"`
	// Rate limits the bytes that are sent in a second; 0 is no limit.
	Rate int64 `codec:"r,omitempty"`
	// Machine has only the names of the disks for a backup.
	Machine
}

// Result is what a host has read.
type Result struct {
	Running bool `codec:"run,omitempty"`
	Frozen  bool `codec:"frz,omitempty"`
	Machine
}

// Machine is the content of a guest.
type Machine struct {
	Disks         []Disk `codec:"d"`
	UEFIVariables []byte `codec:"uefi,omitempty"`
	TPMState      []byte `codec:"tpm,omitempty"`
}

// Disk is one disk of a guest, with the name that drivers know.
type Disk struct {
	Name   string `codec:"n"`
	Size   int64  `codec:"sz,omitempty"` // bytes
	Chunks Chunks `codec:"c,omitempty"`
}

// Chunks lists the chunks of a disk that are not zero, by rising index. It is packed, because RPC limits the
// number of values in a message.
type Chunks []byte

const (
	indexBytes = 8
	entryBytes = indexBytes + sha256.Size
)

// Add returns the list with one more chunk.
func (c Chunks) Add(index int64, sum Sum) Chunks {
	return append(binary.BigEndian.AppendUint64(c, uint64(index)), sum[:]...)
}

// All iterates over the indexes and sums.
func (c Chunks) All() iter.Seq2[int64, Sum] {
	return func(yield func(int64, Sum) bool) {
		for entry := range slices.Chunk(c, entryBytes) {
			if len(entry) < entryBytes || !yield(int64(binary.BigEndian.Uint64(entry)), Sum(entry[indexBytes:])) {
				return
			}
		}
	}
}
