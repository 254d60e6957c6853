package backups

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// This file has the messages with which a disk of a kept orphan is copied to a new volume. The host of the volume asks
// a server, which passes each request on to the host of the orphan as a SessionRequest.

// MethodKept takes a KeptRequest, and returns a SessionReply.
const MethodKept = "Backup.Kept"

// KeptRequest is a call of the host that creates a volume from a kept disk. Verb is VerbMap or VerbRead.
type KeptRequest struct {
	Work
	HostID structs.HostID `codec:"h"`
	Verb   Verb           `codec:"vb"`
	Index  int64          `codec:"i,omitempty"`
}

// KeptGuest has what a driver needs to open the disks of a kept orphan.
type KeptGuest struct {
	InstanceID   structs.InstanceID `codec:"i"`
	Generation   uint64             `codec:"g"`
	Disks        []string           `codec:"d"` // the driver's names
	RootGiB      int64              `codec:"root,omitempty"`
	EphemeralGiB []int64            `codec:"eph,omitempty"`
	ExtraSpecs   map[string]string  `codec:"es,omitempty"`
	ImageProps   map[string]string  `codec:"imgp,omitempty"`
	Key          []byte             `codec:"k,omitempty"`
}
