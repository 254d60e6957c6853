package backups

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// This file has the messages with which a server passes the requests of an export or import to a host.
//
// A session is one opening of the disks. A host that restarts opens them again in the same operation: an export
// then has another moment, and an import may have lost writes. So each request names the session that it expects.

// Verb is what a SessionRequest asks for.
type Verb string

// The verbs. The last two close the disks, and return when the driver has confirmed that they were valid to the
// end.
const (
	VerbShow   Verb = "show"   // returns Session and Machine, without chunks; it needs no session
	VerbList   Verb = "list"   // returns Chunks and Next for the chunks of Disk from Index on
	VerbMap    Verb = "map"    // returns Disk in Result, and in Chunks without sums those that may have data
	VerbRead   Verb = "read"   // returns Data, the chunk Index of Disk
	VerbWrite  Verb = "write"  // writes Data to the chunk Index of Disk, and zeros to its rest
	VerbClose  Verb = "close"  // ends an export, or pauses an import
	VerbFinish Verb = "finish" // ends an import, with the UEFI variables in Data if there are any
)

// SessionRequest is a call to the host that executes an export or import.
type SessionRequest struct {
	HostID      structs.HostID      `codec:"h"`
	OperationID structs.OperationID `codec:"o"`
	Session     string              `codec:"s,omitempty"`
	Verb        Verb                `codec:"v"`
	Disk        int                 `codec:"n,omitempty"`
	Index       int64               `codec:"i,omitempty"`
	Data        []byte              `codec:"d,omitempty"`
	// Kept makes the host open the disks of a kept orphan, unless they are open. OperationID is then its Kept.ID.
	Kept *KeptGuest `codec:"k,omitempty"`
}

// SessionReply answers a SessionRequest.
type SessionReply struct {
	Session string `codec:"s,omitempty"` // "" while the disks are not open
	Result  Result `codec:"r"`           // without the state of a TPM
	// OpenedAt is the moment that an export shows.
	OpenedAt structs.Time `codec:"t,omitempty"`
	Chunks   Chunks       `codec:"c,omitempty"`
	Next     int64        `codec:"x,omitempty"` // the index at which the list goes on; 0 at its end
	Data     []byte       `codec:"d,omitempty"`
}

// ErrSessionEnded refuses a request for a session that is not open.
var ErrSessionEnded = structs.Errorf(structs.KindConflict, "the session has ended, because its host has closed the "+
	"disks")

// RootDisk is the name of the local root disk, as package driver has it.
const RootDisk = "root"

// EphemeralDisks are the names of the other local disks.
var EphemeralDisks = []string{"ephemeral0", "ephemeral1"}
