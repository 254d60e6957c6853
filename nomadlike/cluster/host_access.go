package cluster

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// authorizeHosts sets the rules of the methods that hosts call. Package rpc refuses hosts every
// method that has no rule.
func (s *Server) authorizeHosts() {
	allowIf(s, "Host.Register", mayRegister)
	allowIf(s, "Host.Heartbeat", mayHeartbeat)
	allowIf(s, "Host.CheckPeer", mayCheckPeer)
	allowIf(s, "Blob.Read", mayReadBlob)
	allowIf(s, "Blob.Write", mayWriteBlob)
	allowIf(s, "Volume.Connect", mayConnectVolume)
	allowHost(s, "Host.Leave", func(r *instances.HostLeaveRequest) structs.HostID { return r.HostID })
	allowHost(s, "Host.Peers", func(r *instances.HostPeersRequest) structs.HostID { return r.HostID })
	allowHost(s, "Host.Report", func(r *instances.OperationReportRequest) structs.HostID { return r.HostID })
	allowHost(s, "Host.Sync", func(r *instances.InstanceSyncRequest) structs.HostID { return r.HostID })
	allowHost(s, "Host.Reconcile", func(r *instances.HostReconcileRequest) structs.HostID { return r.HostID })
	allowHost(s, "Host.Watch", func(r *instances.HostWatchRequest) structs.HostID { return r.HostID })
	allowHost(s, "Blob.Fetched", func(r *blobstream.BlobFetchedRequest) structs.HostID { return r.HostID })
	allowHost(s, "Guest.Get", func(r *instances.GuestRequest) structs.HostID { return r.HostID })
	allowHost(s, "Guest.Program", func(r *instances.GuestRequest) structs.HostID { return r.HostID })
	allowHost(s, "Guest.SetPassword", func(r *instances.GuestPasswordRequest) structs.HostID { return r.HostID })
	allowHost(s, "Guest.SetResult", func(r *instances.GuestResultRequest) structs.HostID { return r.HostID })
	allowHost(s, "Guest.Health", func(r *commands.HealthRequest) structs.HostID { return r.HostID })
	allowHost(s, "Network.Report", func(r *networks.ReportPortsRequest) structs.HostID { return r.HostID })
	allowHost(s, "Network.Bind", func(r *instances.BindPortsRequest) structs.HostID { return r.HostID })
	allowHost(s, "Network.Watch", func(r *networks.WatchRequest) structs.HostID { return r.HostID })
	allowHost(s, "Volume.Report", func(r *volumes.ReportRequest) structs.HostID { return r.HostID })
	allowHost(s, "Volume.Layout", func(r *volumes.LayoutRequest) structs.HostID { return r.HostID })
	allowHost(s, "Volume.ChangeCopies", func(r *volumes.CopyChangeRequest) structs.HostID { return r.HostID })
	allowHost(s, "Volume.Address", func(r *volumes.AddressRequest) structs.HostID { return r.HostID })
	allowHost(s, "Volume.Watch", func(r *volumes.HostSession) structs.HostID { return r.HostID })
}

// allowHost opens a method to the host that the request names. The handler must limit itself to the
// records of that host.
func allowHost[Req any](s *Server, method string, host func(*Req) structs.HostID) {
	allowIf(s, method, func(_ state.Reader, caller rpc.Identity, req *Req) error { return caller.ActsFor(host(req)) })
}

// AllowHost is allowHost for the methods of other packages.
func AllowHost[Req any](s *Server, method string, host func(*Req) structs.HostID) {
	allowHost(s, method, host)
}

// allowIf opens a method to the hosts that are not locked out and that rule accepts.
func allowIf[Req any](s *Server, method string, rule func(state.Reader, rpc.Identity, *Req) error) {
	rpc.Authorize(s.rpc, method, func(ctx context.Context, caller rpc.Identity, req *Req) error {
		check := func(r state.Reader) error {
			if err := admission.CheckKey(r, caller.Key, caller.Hosts...); err != nil {
				return err
			}
			return rule(r, caller, req)
		}
		if s.synced.Load() && check(s.Stale()) == nil {
			return nil
		}
		return s.failFast(ctx, func(ctx context.Context) error {
			r, err := s.Read(ctx) // the host may have its work from a server that is ahead of this one
			if err != nil {
				return err
			}
			return check(r)
		})
	})
}

// ToHost returns a context whose calls go only to an agent that proves to be the host.
func (s *Server) ToHost(ctx context.Context, id structs.HostID) context.Context {
	return rpc.VerifyCallee(ctx, func(callee rpc.Identity) error {
		if err := callee.ActsFor(id); err != nil || callee.Server {
			return err
		}
		return admission.CheckKey(s.Stale(), callee.Key, callee.Hosts...)
	})
}

func mayRegister(r state.Reader, caller rpc.Identity, req *instances.HostRegisterRequest) error {
	if err := caller.ActsFor(req.Host.ID); err != nil {
		return err
	}
	if k := admission.GetHostKey(r, req.Host.ID); k != nil && !k.LockedOut && k.Name != req.Host.Name {
		return structs.Errorf(structs.KindForbidden, "this host has joined as %q and cannot register as %q", k.Name,
			req.Host.Name)
	}
	return admission.Host{ID: req.Host.ID, Name: req.Host.Name}.CheckName(r)
}

func mayHeartbeat(_ state.Reader, caller rpc.Identity, req *instances.HostHeartbeatRequest) error {
	for _, b := range req.Beats {
		if err := caller.ActsFor(b.HostID); err != nil {
			return err
		}
	}
	return nil
}

func mayWriteBlob(r state.Reader, caller rpc.Identity, req *blobstream.BlobWriteRequest) error {
	if err := caller.ActsFor(req.HostID); err != nil {
		return err
	}
	for op := range instances.OperationsOnHost(r, req.HostID) {
		if op.Args.NewImageID == req.ImageID {
			return nil
		}
	}
	if volumes.HasJob(r, req.HostID, func(j *volumes.Job) bool { return j.Uploads(req.ImageID) }) {
		return nil
	}
	return structs.Errorf(structs.KindForbidden, "no operation on host %s creates image %s", req.HostID, req.ImageID)
}

func mayReadBlob(r state.Reader, caller rpc.Identity, req *blobstream.BlobRequest) error {
	needs := func(host structs.HostID) bool { return needsImage(r, host, req.SHA512) }
	if caller.AnyHost || slices.ContainsFunc(caller.Hosts, needs) {
		return nil
	}
	return structs.Errorf(structs.KindForbidden, "no instance of the calling host uses this image")
}

// needsImage reports whether the data belong to an instance on the host, or to an image that the
// host is to cache or to write to a volume.
func needsImage(r state.Reader, host structs.HostID, sha512 string) bool {
	has := func(id structs.ImageID) bool {
		img := images.GetImage(r, id)
		return img != nil && img.SHA512 == sha512
	}
	for c := range instances.ClaimsOnHost(r, host) {
		ins := instances.GetInstance(r, c.InstanceID)
		if ins != nil && (ins.ImageSHA512 == sha512 || has(ins.ImageID) || has(ins.ShelvedImageID)) {
			return true
		}
		for op := range instances.OperationsOfInstance(r, c.InstanceID) {
			if has(op.Args.ImageID) { // of a rescue
				return true
			}
			if ins != nil && !op.Status.Final() && (has(op.BootImages(ins).Kernel) || has(op.BootImages(ins).Ramdisk)) {
				return true
			}
		}
	}
	for c := range instances.ImageCachings(r) {
		if slices.Contains(c.Aggregate.Hosts, host) && slices.ContainsFunc(c.Images, has) {
			return true
		}
	}
	return volumes.HasJob(r, host, func(j *volumes.Job) bool {
		return j.Reads(r, func(img *images.Image) bool { return img.SHA512 == sha512 })
	})
}

func mayCheckPeer(_ state.Reader, caller rpc.Identity, req *admission.PeerRequest) error {
	if req.Disks != nil {
		return caller.ActsFor(req.Disks.HostID)
	}
	return nil
}

// hostCheckPeer is Host.CheckPeer.
func (s *Server) hostCheckPeer(ctx context.Context, req *admission.PeerRequest) (*structs.Ack, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	return &structs.Ack{}, checkPeer(r, req)
}

// checkPeer allows the images that a server would send, and the disks of a migration to the peer.
func checkPeer(r state.Reader, req *admission.PeerRequest) error {
	if err := admission.CheckKey(r, req.Key, req.Hosts...); err != nil || req.Store {
		return err
	}
	peer, d := rpc.Identity{Hosts: req.Hosts}, req.Disks
	if d == nil {
		return mayReadBlob(r, peer, &blobstream.BlobRequest{SHA512: req.SHA512})
	}
	m := instances.GetMigration(r, d.MigrationID)
	if m == nil || m.InstanceID != d.InstanceID || m.SourceID != d.HostID || peer.ActsFor(m.DestID) != nil {
		return structs.Errorf(structs.KindForbidden, "instance %s does not move to the calling host", d.InstanceID)
	}
	return nil
}
