package backup

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// Targets are the targets of this server, and the way to those that only other servers have.
type Targets struct {
	Own []*target.Target
	// Default names the one of Own for requests that name none; "" if there is none.
	Default string
	// Local is the name of the target in the server's data directory, if it has one.
	Local string
	// ServerID names this server.
	ServerID structs.ServerID
	// Peers returns the RPC addresses of the other servers, which Pool calls. It may be nil.
	Peers func() []string
	Pool  *rpc.Pool
}

// own returns a target of this server. A missing one is KindNotSupported, for which callers ask another server.
func (t *Targets) own(name string) (*target.Target, error) {
	i := slices.IndexFunc(t.Own, func(own *target.Target) bool { return own.Name() == name })
	if i < 0 {
		return nil, structs.Errorf(structs.KindNotSupported, "the server has no backup target %.80q", name)
	}
	return t.Own[i], nil
}

// Of returns the name of a policy's target, or "" if the policy follows the default.
func (t *Targets) Of(p *backups.Policy) string {
	if !p.Inherited {
		return p.Target
	}
	if _, err := t.own(p.Target); err != nil || p.Target == t.Local {
		return ""
	}
	return p.Target
}

// folderKinds has the name that targets have for each kind of backup.
var folderKinds = map[backups.Kind]target.Kind{backups.KindInstance: target.Instances,
	backups.KindVolume: target.Volumes, backups.KindCloud: target.Clouds}

func folderIn(t *target.Target, k backups.Key) *target.Folder {
	return t.FolderOf(folderKinds[k.Kind], k.SourceID)
}

// peerRequest asks a server about one of its targets.
type peerRequest struct {
	backups.Key
	ID structs.InstanceBackupID `codec:"id,omitempty"`
	// Cluster makes methodWritable refuse a target that another cluster than this one writes to.
	Cluster string `codec:"cl,omitempty"`
}

type peerReply struct {
	Name     string           `codec:"n,omitempty"`
	ServerID structs.ServerID `codec:"srv,omitempty"`
	Manifest []byte           `codec:"m,omitempty"` // JSON, without chunks and firmware
	// Unreadable has the ids of the sources of which methodScan has found a damaged manifest.
	Unreadable []string `codec:"u,omitempty"`
}

const (
	methodWritable = "Backup.Writable"
	methodDescribe = "Backup.Describe"
	methodScan     = "Backup.Scan"
	peerTimeout    = 20 * time.Second
	// writerTimeout limits how long a user's request waits for a target to name its writer.
	writerTimeout = 5 * time.Second
)

// ask calls local, and if this server lacks the target, the same method of the others. It is KindNotSupported if
// all lack it.
func (t *Targets) ask(ctx context.Context, method string, req *peerRequest,
	local func(context.Context, *peerRequest) (*peerReply, error)) (*peerReply, error) {
	reply, failure := local(ctx, req)
	if !structs.IsKind(failure, structs.KindNotSupported) || t.Peers == nil {
		return reply, failure
	}
	for _, addr := range t.Peers() {
		call, cancel := context.WithTimeout(ctx, peerTimeout)
		reply, err := rpc.Call[peerReply](call, t.Pool, addr, method, req)
		cancel()
		switch {
		case structs.IsKind(err, structs.KindNotSupported):
		case structs.Transient(err):
			failure = structs.Errorf(structs.KindUnavailable, "a server that may have the backup target is not "+
				"available")
		default:
			return reply, err
		}
	}
	return nil, failure
}

// writable names a target to which backups can be written, and a server that has it. name "" selects the default.
func (t *Targets) writable(ctx context.Context, name string) (*peerReply, error) {
	return t.writableBy(ctx, name, "")
}

// writableBy is writable that also reads the target, and refuses it if another cluster is its writer.
func (t *Targets) writableBy(ctx context.Context, name, cluster string) (*peerReply, error) {
	req := &peerRequest{Key: backups.Key{Target: name}, Cluster: cluster}
	reply, err := t.ask(ctx, methodWritable, req, t.ownWritable)
	switch {
	case err == nil:
		return reply, nil
	case !structs.IsKind(err, structs.KindNotSupported):
		return nil, err
	case name == "":
		return nil, conflict("the cloud has no target for backups: an operator must add a block " +
			"server.backup.target to the servers' configuration")
	}
	var names []string
	for _, own := range t.Own {
		names = append(names, own.Name())
	}
	return nil, invalid("no server has the backup target %.80q (this one has: %s)", name, strings.Join(names, ", "))
}

func (t *Targets) ownWritable(ctx context.Context, req *peerRequest) (*peerReply, error) {
	name := req.Target
	if name == "" {
		name = t.Default
	}
	own, err := t.own(name)
	if err != nil {
		return nil, err
	}
	if own.ReadOnly() {
		return nil, conflict("the backup target %s is read-only", name)
	}
	if req.Cluster != "" {
		ctx, cancel := context.WithTimeout(ctx, writerTimeout)
		defer cancel()
		err = own.CheckCluster(ctx, req.Cluster)
	}
	return &peerReply{Name: name, ServerID: t.ServerID}, err
}

// describe returns a backup's manifest without the content of disks and firmware.
func (t *Targets) describe(ctx context.Context, b *backups.Backup) (*target.Manifest, error) {
	reply, err := t.ask(ctx, methodDescribe, &peerRequest{Key: b.Key, ID: b.ID}, t.ownDescribe)
	if structs.IsKind(err, structs.KindNotSupported) {
		return nil, conflict("cannot read backup %s: %v", b.ID, err)
	}
	if err != nil {
		return nil, err
	}
	m := &target.Manifest{}
	return m, json.Unmarshal(reply.Manifest, m)
}

func (t *Targets) ownDescribe(ctx context.Context, req *peerRequest) (*peerReply, error) {
	own, err := t.own(req.Target)
	if err != nil {
		return nil, err
	}
	m, err := folderIn(own, req.Key).Manifest(ctx, string(req.ID))
	if err != nil {
		return nil, err
	}
	m.UEFIVariables, m.TPMState = nil, nil
	for i := range m.Disks {
		m.Disks[i].Chunks = nil
	}
	text, err := json.Marshal(m)
	return &peerReply{Manifest: text}, err
}
