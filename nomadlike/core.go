// Package nomadlike defines the interface of the cluster core to the rest of the program. The core
// consists of the servers that store the replicated state and run its operations. It uses Raft,
// Serf and RPC, and does not depend on HTTP or on hypervisors.
package nomadlike

import (
	"context"
	"io"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/profile"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

// Core is the cluster core as the HTTP services and the agent use it. cluster.Server implements it,
// and coretest.Core does for tests.
type Core interface {
	// Propose commits a command. Use the typed Propose method of the commands instead.
	fsm.Proposer
	Operator
	// Read returns a linearizable snapshot of the state: it includes every write that any server
	// acknowledged before the call. It returns KindUnavailable if there is no leader in time.
	// In a ReadScope, it may lack what other requests have written since the first Read.
	Read(ctx context.Context) (state.Reader, error)
	// Stale returns this server's newest state, which may lag behind the leader's, without any I/O.
	Stale() state.Reader
	// Newer is for a second try after a request was refused because of the state st that Stale
	// returned. If st lacks a write that was acknowledged before the call, Newer returns a newer
	// state and true. It returns false if st is up to date or if no leader answers within a second.
	// It may be called for unauthenticated clients, because it asks the leader at most 20 times per
	// second for all callers together.
	Newer(ctx context.Context, st state.Reader) (state.Reader, bool)
	// Synced returns KindUnavailable until this server has caught up with a leader once. Before that,
	// Stale returns its last snapshot, which can be days old. Afterwards Synced does no I/O.
	Synced(ctx context.Context) error
	// AwaitIdentities returns nil when Stale has every acknowledged change of users, roles and tokens,
	// usually without I/O. It returns KindUnavailable if this server is cut off from the leader.
	AwaitIdentities(ctx context.Context) error
	// Health returns nil if this server can answer requests now, otherwise a reason that anybody may
	// see.
	Health(ctx context.Context) error
	// WallClock returns this server's clock, for work that deletes or schedules by time.
	WallClock() *clock.Guard
	// Events returns the stream of committed changes that this server has applied.
	Events() *event.Broker
	// Blobs returns the store of image data.
	Blobs() Blobs
	// ConsoleOutput returns the last lines of an instance's serial console, or all of them if lines
	// is 0. The instance's host answers the call.
	ConsoleOutput(ctx context.Context, ins *instances.Instance, lines int) ([]byte, error)
	// Diagnostics returns current measurements of an instance's guest from its host. It returns
	// KindNotSupported if the driver cannot measure, and KindConflict if the guest is not running.
	Diagnostics(ctx context.Context, ins *instances.Instance) (*instances.Diagnostics, error)
	// ConsoleEndpoint returns the address of an instance's graphical or serial console on its host.
	// kind is a driver.ConsoleKind. It returns KindNotSupported if the driver or the guest has no
	// such console, and KindConflict if the guest is not running.
	ConsoleEndpoint(ctx context.Context, ins *instances.Instance, kind string) (*instances.ConsoleEndpoint, error)
	// MigrationProgress returns the progress of a live migration from its source host.
	MigrationProgress(ctx context.Context, m *instances.Migration) (*instances.MigrationProgress, error)
	// HostPower makes a host's fence agent, or else its driver, execute "startup", "shutdown" or
	// "reboot". HostMaintenance starts or ends the host's maintenance mode. Both return
	// KindNotSupported if the driver cannot do it, and KindUnavailable or KindTimeout if the host
	// does not answer.
	HostPower(ctx context.Context, id structs.HostID, action string) error
	HostMaintenance(ctx context.Context, id structs.HostID, on bool) error
	// ConfirmStop has the host of an instance on its stop list confirm that it follows the list. It returns the
	// ModifyIndex of the instance's claim, or 0 without one.
	ConfirmStop(ctx context.Context, ins *instances.Instance) (uint64, error)
	// HostUsage returns what a host has measured.
	HostUsage(ctx context.Context, q *usage.Query) (*usage.Report, error)
	// HostProfile returns a profile of the agent that runs a host.
	HostProfile(ctx context.Context, host structs.HostID, req *profile.Request) (*profile.Profile, error)
	// HostUptime returns what the program uptime prints on a host.
	HostUptime(ctx context.Context, host structs.HostID) (string, error)
	// PortWiring returns how a host has connected a port. It returns KindUnavailable or KindTimeout
	// if the host does not answer.
	PortWiring(ctx context.Context, host structs.HostID, port structs.PortID) (*networks.PortWiring, error)
	// PingPorts returns the ports whose guests answer ARP or NDP, and ReplugPorts has the host connect the ports
	// anew. They have the same errors, and KindNotSupported on a host without tap devices.
	PingPorts(ctx context.Context, req *networks.HostPortsRequest) ([]structs.PortID, error)
	ReplugPorts(ctx context.Context, req *networks.HostPortsRequest) error
	// Manageable returns the data in a host's store that could become volumes or snapshots, with the same
	// errors.
	Manageable(ctx context.Context, req *volumes.ManageableRequest) ([]volumes.Manageable, error)
	// VolumePath asks a host whether it has lent the files of a volume, with the same errors.
	VolumePath(ctx context.Context, req *volumes.PathRequest) (*volumes.Path, error)
	// Cluster returns the leader, the Raft peers and the progress of the log, as this server knows them.
	Cluster() ClusterInfo
	// Members returns the servers and clients that gossip knows. That takes long in a large cluster.
	Members() []Member
	// ForceLeave removes an agent that has failed or left from gossip. It returns KindNotFound for an
	// unknown name, and KindConflict for an agent that still answers.
	ForceLeave(name string) error
	// RemovePeer removes a dead server from the Raft configuration. It returns KindNotFound if the
	// server is unknown. It returns KindConflict if the server is the leader or alive, or if fewer
	// servers than a majority would be alive afterwards. force skips the last check.
	RemovePeer(ctx context.Context, id structs.ServerID, force bool) error
	// Restore replaces the state of the cluster with a result of Persist, and returns the new log
	// index. It returns KindInvalid and changes nothing if the snapshot is damaged.
	Restore(ctx context.Context, snapshot []byte) (uint64, error)
	// Join makes this agent gossip with the agents at addrs, the "host:port" of their Serf. It
	// returns how many of them answered.
	Join(addrs []string) (int, error)
}

// ClusterInfo describes the cluster as this server sees it.
type ClusterInfo struct {
	ServerID      structs.ServerID
	Region        string
	LeaderID      structs.ServerID // "" if there is no leader
	LeaderAddr    string
	IsLeader      bool
	Peers         []Peer
	AppliedIndex  uint64
	CommitIndex   uint64
	LastContactMS int64             // milliseconds since the last message from the leader; 0 on the leader
	Stats         map[string]string // Raft's own statistics
	Duties        []DutyStatus      // tasks of the leader; empty on other servers
}

// Member is an agent that gossip knows about.
type Member struct {
	Name   string
	Addr   string // of its Serf
	Role   string // server, client, or server+client
	Status string // alive, left, failed
	Tags   map[string]string
}

// Peer is a Raft peer.
type Peer struct {
	ID     structs.ServerID
	Addr   string
	Voter  bool
	Leader bool
}

// DutyStatus is the state of one of the leader's tasks.
type DutyStatus struct {
	Name    string
	Running bool
	Runs    uint64
	LastErr string
}

// Blobs stores the bytes of images on the servers. A blob is immutable and named by the SHA-512 of
// its bytes in hexadecimal digits.
type Blobs interface {
	// Create starts writing a new blob on this server. The caller must end it with Commit or Abort.
	// A restart removes unfinished blobs.
	Create(ctx context.Context) (BlobWriter, error)
	// Open returns a blob and its size. It reads from another server if this one has no copy, and
	// returns KindNotFound if none has one.
	Open(ctx context.Context, sha512 string) (r io.ReadCloser, size int64, err error)
	// Spread copies a blob of this server to others, until most servers have it. It returns the
	// servers that have a copy.
	Spread(ctx context.Context, sha512 string) ([]structs.ServerID, error)
}

// BlobWriter writes one blob.
type BlobWriter interface {
	io.Writer
	// Path returns the name of the staging file, which has everything written so far. Tools can
	// inspect an image there before it is committed.
	Path() string
	// Commit makes the blob durable and returns its hashes.
	Commit() (sums BlobSums, err error)
	// Abort discards the blob. It does nothing after Commit.
	Abort()
}

// BlobSums has the size and the hashes of a blob, in lower-case hexadecimal digits.
type BlobSums struct {
	Size        int64
	SHA512, MD5 string
}
