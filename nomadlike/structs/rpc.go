package structs

import "time"

// ProposeRequest asks the leader to commit a command.
type ProposeRequest struct {
	Type uint16 `codec:"t"`
	Body []byte `codec:"b"`
	// Repeat says that an earlier attempt may have been applied. IndexOffset is then that of the
	// state before the first attempt. The leader refuses the command if a restore has changed it.
	Repeat      bool   `codec:"r,omitempty"`
	IndexOffset uint64 `codec:"o,omitempty"`
	// MayRepeat says that the sender repeats this attempt if it gets no answer. The leader then
	// checks IndexOffset for a first attempt, too.
	MayRepeat bool `codec:"m,omitempty"`
}

// ProposeResponse has the log index and the encoded result of the command.
type ProposeResponse struct {
	Index uint64 `codec:"i"`
	Value []byte `codec:"v"`
}

// ReadIndexRequest asks the leader for the log index that a server must have applied before it
// answers a linearizable read.
type ReadIndexRequest struct {
	From string `codec:"f,omitempty"` // RPC address of the server that asks
}

// IdentitiesChanged tells a server the index of a change that it must apply before it authenticates
// another request.
type IdentitiesChanged struct {
	Index uint64 `codec:"i"`
}

// ReadIndexResponse is the answer to a ReadIndexRequest.
type ReadIndexResponse struct {
	Index uint64 `codec:"i"`
	Term  uint64 `codec:"t,omitempty"` // Raft term
}

// RaftRemovePeerRequest removes a server from the Raft configuration. It fails with KindNotFound if
// the server is unknown. It fails with KindConflict if the server is the leader or alive, or if
// fewer servers than a majority would be alive afterwards. Force skips the last check.
type RaftRemovePeerRequest struct {
	ID    ServerID `codec:"id"`
	Force bool     `codec:"f"`
}

// ConsentRequest is the message of Server.Consent: Founder asks a server to be one of the first voters
// of a new cluster.
type ConsentRequest struct {
	Founder ServerID `codec:"f"`
	Server  ServerID `codec:"s"`
}

// ServerIdentity has the id of the server at an address, and how far it has followed the leader.
type ServerIdentity struct {
	ID        ServerID      `codec:"id"`
	Addr      string        `codec:"a,omitempty"` // that it advertises
	LastIndex uint64        `codec:"i,omitempty"`
	LastTerm  uint64        `codec:"t,omitempty"`
	Silence   time.Duration `codec:"s,omitempty"` // since the last message of the leader
	Name      string        `codec:"n,omitempty"`
	Format    uint32        `codec:"f,omitempty"` // newest log format that it can apply
	Applied   uint64        `codec:"x,omitempty"` // index of its state
	Problem   string        `codec:"p,omitempty"` // why it cannot answer requests
	Check     StateHash     `codec:"c"`           // result of its newest state check
	RootKey   string        `codec:"k,omitempty"` // name of its root key
	// UnreachedTerm is the Raft term whose leader the server cannot call, or 0.
	UnreachedTerm uint64      `codec:"unreached,omitempty"`
	Images        ImageCopies `codec:"images,omitempty"`
	// BadDisk is set if writes to its disk fail, hang or take seconds.
	BadDisk bool `codec:"disk,omitempty"`
	// DiskTotal and DiskFree are the bytes of its data directory's file system, or 0 if they are unknown.
	DiskTotal int64 `codec:"total,omitempty"`
	DiskFree  int64 `codec:"free,omitempty"`
	// ShortOfSpace is set if its disk has no room for a larger state.
	ShortOfSpace bool `codec:"short,omitempty"`
	// Clock is what the server's wall clock showed when it answered.
	Clock Time `codec:"clock,omitempty"`
	// ClockStep, ClockHold and ClockWitness are Step, Left and Witness of its clock.Status.
	ClockStep    time.Duration `codec:"step,omitempty"`
	ClockHold    time.Duration `codec:"hold,omitempty"`
	ClockWitness bool          `codec:"witness,omitempty"`
	// FailingDuties and Expiring become problems in `kilonova status`.
	FailingDuties []FailingDuty         `codec:"duties,omitempty"`
	Expiring      []ExpiringCertificate `codec:"certs,omitempty"`
}

// FailingDuty is background work of a server whose last round has failed.
type FailingDuty struct {
	Name  string `codec:"n"`
	Error string `codec:"e"`
}

// ExpiringCertificate is a certificate that should have been replaced by the time Since.
type ExpiringCertificate struct {
	Use string `codec:"u"` // ca, rpc or http
	// Host has reported the certificate to the server. Otherwise it is the server's own, in File.
	Host    string `codec:"h,omitempty"`
	File    string `codec:"f,omitempty"`
	Since   Time   `codec:"s"`
	Expires Time   `codec:"e"`
}

// ImageCopies says whether a server has its share of the image data.
type ImageCopies string

// A new server gets no vote while it reports ImagesCopying.
const (
	ImagesComplete ImageCopies = "complete" // it lacks nothing that another server has
	ImagesCopying  ImageCopies = "copying"  // it lacks data that another server has, or has not looked yet
	ImagesWaiting  ImageCopies = "waiting"  // it lacks data that only an unreachable server can have
)

// StateHash is the SHA-256 of a server's state at a log index.
type StateHash struct {
	Index uint64 `codec:"i"`
	Hash  string `codec:"h"`
}

// Ack is an empty response.
type Ack struct{}
