package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// volumeFeed tells each stream of assignments which volumes of its host have changed.
type volumeFeed struct {
	mu      sync.Mutex // taken during commits, so its holder must not use the store
	streams map[structs.HostID][]*volumeStream
}

// volumeStream has the changes that a stream has not sent. volumeFeed.mu guards its fields.
type volumeStream struct {
	changed map[structs.VolumeID]bool
	all     bool // any volume may have changed
	wake    chan struct{}
}

func (f *volumeFeed) subscribe(host structs.HostID) (s *volumeStream, unsubscribe func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s = &volumeStream{changed: map[structs.VolumeID]bool{}, all: true, wake: make(chan struct{}, 1)}
	f.streams[host] = append(f.streams[host], s)
	return s, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.streams[host] = slices.DeleteFunc(f.streams[host], func(other *volumeStream) bool { return other == s })
		if len(f.streams[host]) == 0 {
			delete(f.streams, host)
		}
	}
}

func (f *volumeFeed) committed(_ uint64, changes []state.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		id, hosts := volumes.Concerned(c)
		if h, ok := c.Before.(*instances.Host); ok { // its session may have ended
			hosts = []structs.HostID{h.ID}
		}
		for _, h := range hosts {
			for _, s := range f.streams[h] {
				if s.signal(); id != "" {
					s.changed[id] = true
				}
			}
		}
	}
}

// restored must be called after a snapshot has replaced the state.
func (f *volumeFeed) restored() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, streams := range f.streams {
		for _, s := range streams {
			s.all = true
			s.signal()
		}
	}
}

func (s *volumeStream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// take returns the changes of a stream since its last call.
func (f *volumeFeed) take(s *volumeStream) (changed []structs.VolumeID, all bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed, all = slices.Sorted(maps.Keys(s.changed)), s.all
	s.changed, s.all = map[structs.VolumeID]bool{}, false
	return changed, all
}

// volumeWatch is Volume.Watch: the assignments of a host, then every change.
func (s *Server) volumeWatch(ctx context.Context, stream rpc.Stream) error {
	var req volumes.HostSession
	if err := stream.Recv(&req); err != nil {
		return err
	}
	// A host must never get a job that has ended, so this server must not be behind the last one.
	if _, err := s.Read(ctx); err != nil {
		return err
	}
	changes, unsubscribe := s.volumes.subscribe(req.HostID)
	defer unsubscribe()
	for {
		ids, all := s.volumes.take(changes)
		b, err := s.assignmentBatch(ctx, req, ids, all)
		if err != nil {
			return err
		}
		if (all || len(ids) > 0) && stream.Send(b) != nil {
			return nil // the client has closed the stream
		}
		select {
		case <-changes.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// assignmentBatch returns a host's assignments for some volumes, or for all.
func (s *Server) assignmentBatch(ctx context.Context, host volumes.HostSession, ids []structs.VolumeID,
	all bool) (*volumes.AssignmentBatch, error) {
	if all {
		release, err := s.turns.take(ctx)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	r := s.store.Snapshot()
	if err := checkHostSession(r, networks.HostSession(host)); err != nil {
		return nil, err
	}
	if all {
		r = state.Remembering(r)
		ids = volumes.Assigned(r, host.HostID)
	}
	return assignments(r, host.HostID, ids, all), nil
}

func assignments(r state.Reader, host structs.HostID, ids []structs.VolumeID, all bool) *volumes.AssignmentBatch {
	b := &volumes.AssignmentBatch{All: all}
	for _, id := range ids {
		if a := volumes.AssignmentOf(r, host, id); a != nil {
			b.Assignments = append(b.Assignments, a)
		} else {
			b.Gone = append(b.Gone, id)
		}
	}
	return b
}

// volumeReport is Volume.Report. It writes nothing if the report only repeats the host's stores, or says
// again that it has no unknown volume.
func (s *Server) volumeReport(ctx context.Context, req *volumes.ReportRequest) (*structs.Ack, error) {
	if len(req.Outcomes) == 0 && req.Stores == nil && req.Unknown != nil && len(*req.Unknown) == 0 {
		r, err := s.Read(ctx)
		if err != nil || len(volumes.UnknownOn(r, req.HostID)) == 0 {
			return &structs.Ack{}, err
		}
	}
	if len(req.Outcomes) == 0 && req.Stores != nil {
		r, err := s.Read(ctx)
		if err != nil {
			return nil, err
		}
		if slices.EqualFunc(slices.Collect(volumes.HostStores(r, req.HostID)), *req.Stores,
			func(s *volumes.Store, f volumes.StoreFacts) bool { return s.Near(f) }) {
			return &structs.Ack{}, nil
		}
	}
	report := *req
	report.Now = now()
	_, err := commands.VolumeReport.Propose(ctx, s, &report)
	return &structs.Ack{}, err
}

// volumeLayout is Volume.Layout.
func (s *Server) volumeLayout(ctx context.Context, req *volumes.LayoutRequest) (*volumes.Layout, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	var l *volumes.Layout
	if v := volumes.GetVolume(r, req.VolumeID); v != nil {
		l = v.LayoutIn(req.Store)
	}
	if l == nil || !slices.Contains(l.Involved(), req.HostID) && !volumes.MayRead(r, req.HostID, l.ID) ||
		req.Reader != "" && !volumes.MayRead(r, req.Reader, l.ID) {
		return nil, volumes.NotFound("Volume", req.VolumeID)
	}
	return new(l.Clone()), nil
}

// volumeChangeCopies is Volume.ChangeCopies.
func (s *Server) volumeChangeCopies(ctx context.Context, req *volumes.CopyChangeRequest) (*volumes.Layout, error) {
	change := *req
	change.Now, change.Change.Reason = now(), ""
	l, err := volumes.CopiesChange.Propose(ctx, s, &change)
	if err != nil {
		return nil, err
	}
	if c := &req.Change; len(c.Failed) > 0 {
		s.logger.Warn("copy of a volume is stale", "volume_id", c.VolumeID, "host_ids", c.Failed, "reason", c.Reason)
	} else {
		s.logger.Info("copy of a volume is in sync", "volume_id", c.VolumeID, "host_id", c.Rebuilt)
	}
	return new(l.Clone()), nil
}

// volumeAddress is Volume.Address.
func (s *Server) volumeAddress(_ context.Context, req *volumes.AddressRequest) (*volumes.Address, error) {
	h := instances.GetHost(s.store.Snapshot(), req.Peer)
	if h == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "host %s is not registered", req.Peer)
	}
	return &volumes.Address{RPC: h.RPCAddr}, nil
}

// manageableTimeout limits the listing of a store, which inspects each image.
const manageableTimeout = time.Minute

// Manageable asks the host's store.
func (s *Server) Manageable(ctx context.Context, req *volumes.ManageableRequest) ([]volumes.Manageable, error) {
	list, err := callHost[volumes.ManageableList](ctx, s, req.HostID, manageableTimeout, "Client.Manageable", req)
	if err != nil {
		return nil, err
	}
	return list.Found, nil
}

// repairBatch limits the volumes whose copies are replaced in one round.
const repairBatch = 100

// repairVolumes replaces the copies on hosts that have been down for long.
func (s *Server) repairVolumes(ctx context.Context) error {
	ids := volumes.Repairable(s.store.Snapshot(), now(), repairBatch)
	if len(ids) == 0 {
		return nil
	}
	s.logger.Info("replacing copies of volumes on lost hosts", "volumes", len(ids))
	_, err := volumes.VolumeRepair.Propose(ctx, asLeader{s}, &volumes.RepairRequest{VolumeIDs: ids, Now: now()})
	return err
}

// followGuests brings the data of volumes to the hosts of their guests. A disabled host may be about to lose its
// guests.
func (s *Server) followGuests(ctx context.Context) error {
	r := s.store.Snapshot()
	plan := volumes.PlanFollows(r, now(), repairBatch, func(id structs.HostID) bool {
		h := instances.GetHost(r, id)
		return h == nil || h.Disabled
	})
	if len(plan.Begin)+len(plan.End) == 0 {
		return nil
	}
	if _, err := volumes.VolumeFollow.Propose(ctx, asLeader{s}, plan); err != nil {
		return err
	}
	for _, id := range plan.Begin {
		s.logger.Info("volume follows its guest", "volume_id", id, "host_id", volumes.GetVolume(r, id).Hosts[0])
	}
	for _, id := range plan.End {
		if v := volumes.GetVolume(r, id); v.FollowsTooLong(plan.Now) {
			s.logger.Warn("volume has not reached its guest in time", "volume_id", id, "host_id", v.Following)
			s.followsGivenUp.Add(1)
		}
	}
	return nil
}

// pathTimeout is short, because the rest of a volume's status does not need its host.
const pathTimeout = 2 * time.Second

// VolumePath asks the host's store.
func (s *Server) VolumePath(ctx context.Context, req *volumes.PathRequest) (*volumes.Path, error) {
	return callHost[volumes.Path](ctx, s, req.HostID, pathTimeout, "Client.VolumePath", req)
}
