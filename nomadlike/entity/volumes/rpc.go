package volumes

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostSession identifies the client of a host. Requests of an older session are KindConflict. It is
// the request of the stream Volume.Watch, whose messages are AssignmentBatches.
type HostSession struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
}

// AssignmentBatch has the assignments of a host that may have changed.
type AssignmentBatch struct {
	Assignments []*Assignment      `codec:"a,omitempty"`
	Gone        []structs.VolumeID `codec:"g,omitempty"`
	// All says that the host has no other assignments.
	All bool `codec:"all,omitempty"`
}

// ReportRequest is the message of Volume.Report, and the command that it becomes.
type ReportRequest struct {
	HostSession
	Outcomes []Outcome `codec:"o,omitempty"`
	// Stores replaces the host's stores, unless it is nil.
	Stores *[]StoreFacts `codec:"s,omitempty"`
	// Unknown replaces the volumes that the host has without an assignment, unless it is nil.
	Unknown *[]backups.UnknownCopy `codec:"u,omitempty" since:"19,drop"`
	Now     structs.Time           `codec:"now"`
}

// LayoutRequest is the message of Volume.Layout, whose answer is a Layout. It is KindNotFound unless
// the host is involved in the volume or copies it. With Reader it is also KindNotFound unless that
// host copies the volume.
type LayoutRequest struct {
	HostID   structs.HostID   `codec:"h"`
	VolumeID structs.VolumeID `codec:"v"`
	Reader   structs.HostID   `codec:"r,omitempty"`
	Store    string           `codec:"s,omitempty"` // that asks; "" means the volume's own
}

// AddressRequest is the message of Volume.Address: a host asks for the RPC address of a peer.
type AddressRequest struct {
	HostID structs.HostID `codec:"h"`
	Peer   structs.HostID `codec:"p"`
}

// Address is the answer of Volume.Address.
type Address struct {
	RPC string `codec:"a"`
}

// PeerRequest opens the stream Client.Volume, which carries the bytes between the stores of two hosts
// as PeerChunks.
type PeerRequest struct {
	From  structs.HostID `codec:"f"`
	To    structs.HostID `codec:"t"`
	Store string         `codec:"s"`
}

// PeerChunk is a part of what one store sends to another.
type PeerChunk struct {
	Data []byte `codec:"d"`
}
